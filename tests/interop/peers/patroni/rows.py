"""Writes rows to the primary PostgreSQL server, or reads them. Run it with Patroni's Python.

The arguments are `write` or `read`, and a connection string for both servers. `write` prints each
row's number once it is committed, until its input is closed. `read` prints the numbers of all rows.
"""

import select
import sys

import psycopg


def write(reach: str) -> None:
    """Commit rows one by one; after a lost connection, continue with the next number."""
    number = 0
    while True:
        try:
            with psycopg.connect(reach, autocommit=True) as connection:
                connection.execute("CREATE TABLE IF NOT EXISTS rows (number integer)")
                while not select.select([sys.stdin], [], [], 0.05)[0]:
                    number += 1
                    connection.execute("INSERT INTO rows VALUES (%s)", [number])
                    print(number, flush=True)
                return
        except psycopg.Error:
            if select.select([sys.stdin], [], [], 0.5)[0]:
                return


def read(reach: str) -> None:
    """Print the numbers of all rows."""
    with psycopg.connect(reach) as connection:
        for (number,) in connection.execute("SELECT number FROM rows"):
            print(number)


{"write": write, "read": read}[sys.argv[1]](sys.argv[2])
