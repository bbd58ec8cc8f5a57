"""Import and export of files of any size, for the commands and the console.

An import has two steps. `importer.open_import` reads the files and finds their `Layout`; `loader.load` writes them.
"""
