"""Finds and resolves the collisions of a write, for the gateway, MQTT, `Session`, INSERT and `import`.

A series holds one value per timestamp, and the cluster's unit cuts off the finer digits of a given time. These digits
are the *rest* of the time. Two different values of a series *collide* if they have one timestamp, and neither is meant
to correct the other. Nodes store no rests, so whoever cuts them off has to remember them.

`resolving.resolve` is the entry point. Nothing in this package does I/O (docs/internals/writes.md, "Colliding values").
"""
