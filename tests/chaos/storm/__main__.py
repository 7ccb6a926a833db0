"""`python -m tests.chaos.storm --seed N --rounds 200 [EVENT[:SERVICE]...]`."""

import argparse

from tests.chaos.storm.rounds import storm


def main() -> None:
    parser = argparse.ArgumentParser(description="A storm of commands and faults against services with data.")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=200)
    parser.add_argument("events", nargs="*", help="play these rounds instead of random ones")
    options = parser.parse_args()
    with storm("p", options.seed) as running:
        for number, event in enumerate(options.events or [""] * options.rounds, 1):
            print(f"seed {options.seed}, round {number}: {running.play(*event.split(':'))}", flush=True)
        for outcome, count in sorted(running.totals.items()):
            print(f"{outcome}: {count}")


if __name__ == "__main__":
    main()
