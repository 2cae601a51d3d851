"""A worker that all-reduces until the test creates the file `finish` in its working directory.

Rank 0 fails once if there is a file `crash`.
"""

import os
import time
from datetime import timedelta
from pathlib import Path

import torch
import torch.distributed as dist

dist.init_process_group("gloo", timeout=timedelta(seconds=120))
rank, size = dist.get_rank(), dist.get_world_size()
print(f"training: size {size}, restart {os.environ['TORCHELASTIC_RESTART_COUNT']}", flush=True)
is_finished = False
while not is_finished:
    if rank == 0 and Path("crash").exists():
        Path("crash").unlink()
        os._exit(3)
    total = torch.tensor([rank + 1, int(Path("finish").exists())])
    dist.all_reduce(total)
    assert total[0] == size * (size + 1) // 2
    is_finished = bool(total[1])
    time.sleep(0.2)
print(f"finished: rank {rank} of {size}", flush=True)
dist.destroy_process_group()
