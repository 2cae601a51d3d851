"""Mistakes with writes: unknown outcomes, and steps that should be one transaction."""

import asyncio
import contextlib
from functools import partial

from kvstore.client import (
    Delete,
    Get,
    ModRevision,
    OutcomeUnknown,
    Put,
    Unavailable,
    Version,
    prefix,
)
from tests.simulation.mistakes.catalog import mistake, retried

# --- a compare-and-swap is not idempotent


@retried
async def deposit(client, payment):
    while True:
        balance = await client.get("balance")
        put = Put("balance", str(int(balance.value) + 10))
        if await client.txn([ModRevision("balance") == balance.mod_revision], [put]):
            return


@retried
async def deposit_with_receipt(client, payment):
    receipt = f"receipts/{payment}"
    while True:
        balance = await client.get("balance")
        result = await client.txn(
            [ModRevision("balance") == balance.mod_revision, Version(receipt) == 0],
            [Put("balance", str(int(balance.value) + 10)), Put(receipt, "")],
            [Get(receipt)],
        )
        if result or result[0]:
            return


@mistake(deposit, deposit_with_receipt, "deposited twice", "0 lose_response@1.2")
async def retry_after_an_unknown_outcome(world, deposit):
    await world.client().put("balance", "0")
    await world.run(*(partial(deposit, world.client(), payment) for payment in "ab"))
    assert world.contents()[b"balance"] == b"20", "deposited twice"


# --- a timeout is not a refusal


async def book(client, seat, guest):
    try:
        return bool(await client.txn([Version(seat) == 0], [Put(seat, guest)]))
    except (Unavailable, OutcomeUnknown):
        return False


async def book_and_look(client, seat, guest):
    """The write may still be on its way when the read finds nothing."""
    try:
        return bool(await client.txn([Version(seat) == 0], [Put(seat, guest)]))
    except (Unavailable, OutcomeUnknown):
        holder = await retried(client.get)(seat)
        return holder is not None and holder.value == guest


@retried
async def book_until_answered(client, seat, guest):
    result = await client.txn([Version(seat) == 0], [Put(seat, guest)], [Get(seat)])
    return bool(result) or result[0][0].value == guest


async def book_seats(world, book):
    refused = set()

    async def find_seat(client, guest):
        for seat in (b"seats/1", b"seats/2", b"seats/3"):
            if await book(client, seat, guest):
                return
            refused.add((seat, guest))

    await world.run(find_seat(world.client(), b"ann"), find_seat(world.client(), b"bob"))
    assert not refused & world.contents().items(), "a refused guest has the seat"


@mistake(book, book_until_answered, "a refused guest has the seat", "0 lose_response@2.1")
async def timeout_taken_for_failure(world, book):
    await book_seats(world, book)


@mistake(
    book_and_look,
    book_until_answered,
    "a refused guest has the seat",
    "0 delay_request@1.1/0.1 lose_request@2.1",
)
async def outcome_checked_by_a_read(world, book):
    await book_seats(world, book)


# --- check, then put


@retried
async def sign_up(client, name, email):
    if (user := await client.get(name)) is not None:
        return user.value == email
    await client.put(name, email)
    return True


@retried
async def sign_up_atomically(client, name, email):
    result = await client.txn([Version(name) == 0], [Put(name, email)], [Get(name)])
    return bool(result) or result[0][0].value == email


@mistake(sign_up, sign_up_atomically, "two users got one name", "0 lose_response@1.1/1")
async def check_then_put(world, sign_up):
    async def visit(client, email, after_s):
        await asyncio.sleep(after_s)
        return await sign_up(client, "users/sam", email)

    answers = await world.run(visit(world.client(), b"a@x", 0), visit(world.client(), b"b@x", 1))
    assert answers.count(True) <= 1, "two users got one name"


# --- claiming a job by deleting it


@retried
async def take_jobs(client):
    while jobs := await client.range(prefix("jobs/"), limit=1):
        if await client.delete(jobs[0].key):
            await asyncio.sleep(0.1)
            await retried(client.put)(b"done/" + jobs[0].value, "")


@retried
async def finish_jobs(client):
    while jobs := await client.range(prefix("jobs/"), limit=1):
        await asyncio.sleep(0.1)
        key, name = jobs[0].key, jobs[0].value
        await client.txn([Version(key) > 0], [Delete(key), Put(b"done/" + name, "")])


@mistake(take_jobs, finish_jobs, "a job was lost", "0 lose_response@1.2")
async def job_deleted_before_the_work(world, work):
    await world.client().txn(success=[Put(f"jobs/{name}", name) for name in "ab"])
    await world.run(partial(work, world.client()), partial(work, world.client()))
    assert list(world.contents()) == [b"done/a", b"done/b"], "a job was lost"


# --- a record and its index in two writes


async def add_user(client, name, email):
    await retried(client.put)(f"users/{name}", email)
    await retried(client.put)(f"emails/{email}", name)


async def add_user_atomically(client, name, email):
    with contextlib.suppress(Unavailable, OutcomeUnknown):
        await client.txn(success=[Put(f"users/{name}", email), Put(f"emails/{email}", name)])


@mistake(add_user, add_user_atomically, "a user is missing from the index", "0 kill_worker@1.1")
async def related_writes_without_a_transaction(world, add_user):
    await world.run(*(add_user(world.client(), name, f"{name}@x") for name in ("ann", "bob")))
    users, index = world.contents("users/"), world.contents("emails/")
    assert len(users) == len(index), "a user is missing from the index"
