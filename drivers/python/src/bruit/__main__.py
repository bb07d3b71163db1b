"""Runs the demonstration."""

import sys

from bruit import main

if len(sys.argv) != 2:
    sys.exit("usage: python3 -m bruit SOCKET")
main(sys.argv[1])
