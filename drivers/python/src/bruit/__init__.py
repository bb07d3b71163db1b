"""A client for the control socket of a bruit agent. This interface blocks; `bruit.aio` is for asyncio."""

from bruit import aio
from bruit._blocking import Agent, Lock, Registers
from bruit._demo import main
from bruit._errors import LockNotAcquiredError, RefusedError, ResponseLostError
from bruit._publication import Publication
from bruit._values import Entry, Snapshot, View

__all__ = [
    "Agent",
    "Entry",
    "Lock",
    "LockNotAcquiredError",
    "Publication",
    "RefusedError",
    "Registers",
    "ResponseLostError",
    "Snapshot",
    "View",
    "aio",
    "main",
]
