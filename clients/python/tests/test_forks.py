"""Programs that fork while a client is open, as servers with workers and process pools do."""

from __future__ import annotations

import os
import signal

from fakes import EVERY_CALL, Answer, FakeCluster, Request, eventually
from programs import play

from shardkv.frames import Method


async def test_parent_and_child_both_go_on(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import os, sys
            from shardkv import Client
            client = Client(sys.argv[1], options=PATIENT)
            client.set("key", "value")
            for generation in ("child", "grandchild"):
                if child := os.fork():
                    os.waitpid(child, 0)
                    print("parent of", generation, client.get("key"), flush=True)
                    break
                print(generation, client.get("key"), client.shard_map.num_shards, flush=True)
            client.close()
            if not os.fork():
                client.close()
                os._exit(0)
            """,
            cluster,
        )
    assert lines == [
        "child b'value' 1", "grandchild b'value' 1", "parent of grandchild b'value'", "parent of child b'value'",
    ]  # fmt: skip


async def test_a_child_has_call_ids_of_its_own(cluster: FakeCluster) -> None:
    async with cluster:
        await play(
            """
            import os, sys
            from shardkv import Client
            with Client(sys.argv[1], options=PATIENT) as client:
                client.set("key", "before")
                if child := os.fork():
                    os.waitpid(child, 0)
                client.set("key", "parent" if child else "child")
            """,
            cluster,
        )
    clients = {request.message.value: request.message.call.client for request in cluster.requests(Method.SET)}
    assert clients[b"before"] == clients[b"parent"] != clients[b"child"]


async def test_a_fork_amid_calls_of_other_threads(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import ast, os, sys, threading
            from shardkv import Client

            def work(name, arguments):
                while not is_over:
                    getattr(client, name)(*arguments)

            is_over = False
            every_call = ast.literal_eval(sys.argv[2])
            with Client(sys.argv[1], options=PATIENT) as client:
                threads = [threading.Thread(target=work, args=call) for call in every_call.items()]
                for thread in threads:
                    thread.start()
                for _ in range(8):
                    if not (child := os.fork()):
                        for name, arguments in every_call.items():
                            getattr(client, name)(*arguments)
                        os._exit(0)
                    assert os.waitpid(child, 0)[1] == 0
                is_over = True
                for thread in threads:
                    thread.join()
            print("done")
            """,
            cluster,
            repr(EVERY_CALL),
        )
    assert lines == ["done"]


async def test_threads_that_fork_at_once(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import os, sys, threading
            from shardkv import Client

            def fork():
                for _ in range(4):
                    if not (child := os.fork()):
                        for client in clients:
                            client.set("key", "value")
                        os._exit(0)
                    assert os.waitpid(child, 0)[1] == 0
                    clients[0].set("key", "value")
                os.write(1, b"done\\n")

            clients = [Client(sys.argv[1], options=PATIENT) for _ in range(3)]
            threads = [threading.Thread(target=fork) for _ in range(4)]
            for thread in threads:
                thread.start()
            """,
            cluster,
        )
    assert lines == ["done"] * 4


async def test_a_signals_handler_that_forks_amid_a_call(cluster: FakeCluster) -> None:
    """Both processes finish that call, with its one id. After it the child has ids of its own."""

    async def first_unanswered(request: Request) -> Answer:
        sets = cluster.requests(Method.SET)
        if request is sets[0]:
            os.kill(int(request.message.value), signal.SIGUSR1)
            await eventually(lambda: len(cluster.requests(Method.SET)) > 1)
        return await cluster["n1"].store(request)

    async with cluster:
        cluster["n1"].script = first_unanswered
        await play(
            """
            import os, signal, sys
            from shardkv import Client

            children = []
            signal.signal(signal.SIGUSR1, lambda *_: children.append(os.fork()))
            with Client(sys.argv[1], options=PATIENT) as client:
                client.set("interrupted", str(os.getpid()))
                client.set("parent" if children[0] else "child", "value")
            if children[0]:
                assert os.wait()[1] == 0
            """,
            cluster,
        )
    sets = cluster.requests(Method.SET)
    assert len({request.call for request in sets if request.message.key == b"interrupted"}) == 1
    clients = {request.message.key: request.message.call.client for request in sets}
    assert clients[b"interrupted"] == clients[b"parent"] != clients[b"child"]


async def test_a_child_neither_holds_nor_releases_its_parents_lock(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import os, sys
            from shardkv import Client
            with Client(sys.argv[1], options=PATIENT) as client, client.lock("key", ttl=600) as lock:
                if not os.fork():
                    print(lock.is_held, flush=True)
                    sys.exit()
                os.wait()
                print(lock.is_held, client.get("key") == lock.owner)
            """,
            cluster,
        )
    assert lines == ["False", "True True"]


async def test_process_pools(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import concurrent.futures, multiprocessing, sys
            from shardkv import Client, ShardKVError

            def work(key):
                client.set(key, key)
                return client.get(key)

            client = Client(sys.argv[1], options=PATIENT)
            keys = ["a", "b", "c", ""]
            context = multiprocessing.get_context("fork")
            with concurrent.futures.ProcessPoolExecutor(2, mp_context=context) as pool:
                futures = [pool.submit(work, key) for key in keys]
                print([future.exception() or future.result() for future in futures])
            with context.Pool(2) as pool:
                print(pool.map(work, keys[:3]))
                try:
                    pool.map(work, keys)
                except ShardKVError as error:
                    print(type(error).__name__, error)
            client.close()
            """,
            cluster,
        )
    assert lines == [
        "[b'a', b'b', b'c', InvalidArgumentError('the key is empty')]",
        "[b'a', b'b', b'c']",
        "InvalidArgumentError INVALID_ARGUMENT: the key is empty",
    ]


async def test_a_child_that_does_not_use_the_client_keeps_no_connection(cluster: FakeCluster) -> None:
    async with cluster:
        program = """
            import os, sys, time
            from shardkv import Client
            client = Client(sys.argv[1], options=PATIENT)
            client.set("key", "value")
            if not os.fork():
                os.close(1), os.close(2)
                time.sleep(35)
            client.close()
            """
        await play(program, cluster)
        await eventually(lambda: not any(node.has_connections for node in cluster.nodes.values()))


async def test_an_asyncio_client_connects_again_in_the_child(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import asyncio, os, sys
            from shardkv import AsyncClient

            async def in_child():
                print("child", await client.get("key"), flush=True)
                await client.close()

            async def main():
                async with client:
                    await client.set("key", "value")
                    if child := os.fork():
                        await asyncio.to_thread(os.waitpid, child, 0)
                        print("parent", await client.get("key"))
                    else:
                        asyncio.run(in_child())
                        os._exit(0)

            client = AsyncClient(sys.argv[1], options=PATIENT)
            asyncio.run(main())
            """,
            cluster,
        )
    assert lines == [
        "child b'value'",
        "parent b'value'",
    ]
