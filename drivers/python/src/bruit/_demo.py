"""A demonstration, which writes keys. Run it against `bruit agent --dev`."""

import sys

from bruit._blocking import Agent


def main(path: str) -> None:
    """Tries the main features on the agent at this socket path, and prints the results."""
    agent = Agent(path)
    print("members:", agent.members())

    with agent.watch("flags/") as flags:
        print("flags before:", next(flags))
        agent.put("flags/dark", b"on")
        print("flags after:", next(flags))

    with agent.publish("svc/api", b"10.0.0.1:8080"), agent.live_views("svc/") as views:
        print("services:", next(views))

    with agent.registers().watch("config/") as configs:
        print("configuration before:", next(configs))
        agent.registers().write({"config/blue": b"90", "config/green": b"10"})
        print("configuration after:", next(configs))

    with agent.lock("report") as lock:
        print("the lock is held by", agent.holder("report"))

        # The checkpoint lets the next holder continue, and the fence keeps earlier holders from changing it.
        registers = agent.registers(fence=lock)
        checkpoint = registers.get("report/pages")
        first = int(checkpoint.value) if checkpoint else 0

        for page in range(first, first + 3):
            token = lock.token()
            if token is None:
                sys.exit("lost the lock")
            print(f"writing page {page} with fencing token {token}")
            registers.put("report/pages", str(page + 1).encode())
