"""Binds a SELECT to series, and plans its operators.

A *scope* is a part of a SELECT that is computed independently, such as one device of ALIGN BY DEVICE (`scopes.py`). A
*device class* is a set of devices that a statement treats alike, so that one *sample* device can stand for all of them
(`class_binder.py`).
"""
