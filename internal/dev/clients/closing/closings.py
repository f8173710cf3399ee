"""What the Python programs beside this file share."""

import signal
import sys
import time

FULL = 200  # messages on their way when a connection closes
PATIENCE = 10  # seconds that a close may take
BODY = b"x" * 1000


def closings(*situations):
    """Goes through the situations in turns until there were a hundred.

    A situation takes the URL, prepares a connection and gives the function that closes it.
    """

    def hangs(*_):
        raise TimeoutError(f"hangs for {PATIENCE} s")

    signal.signal(signal.SIGALRM, hangs)
    slowest = 0
    for turn in range(100):
        situation = situations[turn % len(situations)]
        close = situation(sys.argv[1])
        signal.alarm(PATIENCE)
        start = time.monotonic()
        try:
            close()
        except Exception as error:
            sys.exit(f"closing {turn + 1}, while {situation.__name__}: {error!r}")
        signal.alarm(0)
        slowest = max(slowest, time.monotonic() - start)
    names = ", ".join(situation.__name__.replace("_", " ") for situation in situations)
    print(f"100 closings while {names}; the slowest took {slowest * 1000:.0f} ms")
