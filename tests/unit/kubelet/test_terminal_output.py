"""The output of a command with a terminal."""

import asyncio
import os

from kvstore_kube.kubelet.runtime.interface import Channel
from kvstore_kube.kubelet.runtime.sessions import Command, Ends


async def test_output_that_is_unread_when_the_terminal_closes_is_not_lost():
    ours, theirs = os.openpty()
    process = await asyncio.create_subprocess_shell("echo last words", stdout=theirs)
    os.close(theirs)
    await process.wait()
    command = await Command.over(process, Ends({Channel.STDOUT: ours}, is_terminal=True))
    for _ in range(10):  # the loop reads the output, and then the end of the terminal
        await asyncio.sleep(0)
    received = []

    async def sink(_channel, data):
        received.append(data)

    await command.copy_output(sink)
    assert (b"".join(received), await command.ended()) == (b"last words\r\n", 0)
