"""redis-py's RedisCluster and its Lock, unchanged, while the prompt kills the primary. Takes the path of kvsim."""

import json
import subprocess
import sys

from redis.backoff import ConstantBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry

arguments = [sys.argv[1], "--engine", "valkey", "--format", "json", "--bail"]
with subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as kvsim:

    def prompt(command):
        print(command, file=kvsim.stdin, flush=True)
        objects = map(json.loads, kvsim.stdout)
        answer = next(it for it in objects if not it.get("unsolicited"))
        assert answer["ok"], answer
        return answer

    nodes = prompt("nodes")["nodes"]
    host, port = nodes[0]["address"].split(":")
    # The client has to keep trying for as long as a failover takes.
    client = RedisCluster(host=host, port=int(port), retry=Retry(ConstantBackoff(0.5), 120))

    def count_visits(times):
        """Lock is written in Lua, and the visits are a list."""
        for _ in range(times):
            with client.lock("{visits}:lock", timeout=120):
                client.rpush("{visits}", client.llen("{visits}"))

    count_visits(10)
    old_primary = prompt("where {visits}")["replicas"][0]
    # Without this wait the replica may lack the last writes, and Valkey may lose them.
    prompt("put {visits}:replicated yes --consistency all")
    prompt("kill @primary:{visits}")
    count_visits(10)

    prompt("wait failover")
    assert prompt("where {visits}")["replicas"][0] != old_primary
    assert [int(visit) for visit in client.lrange("{visits}", 0, -1)] == list(range(20))

assert kvsim.returncode == 0
