"""Encodes and decodes the Thrift messages of `thrift/*.thrift`, and checks untrusted bytes against limits.

`codec.Codec` is the entry point. `rpc` carries the messages, and `payloads` reads the bytes inside their binary fields.
"""
