"""A package, so that its shared nodes stop after its last test. Idle nodes slow down all tests of their process."""
