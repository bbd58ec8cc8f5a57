"""The rules of the meta log for nodes and slots: the bootstrap, zones, majorities and moves."""
