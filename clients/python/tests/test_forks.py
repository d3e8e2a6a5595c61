"""A client goes on working on both sides of a fork."""

import pytest


def test_children_get_their_own_answers_and_ids(client, topic, program):
    ids = program("""
        import multiprocessing
        fork = multiprocessing.get_context("fork")
        together = fork.Barrier(4)
        def publish(number):
            together.wait(60)
            receipt = client.publish(topic, number, delay="9y")
            assert client.events.get(topic, receipt.id).payload == number
            return receipt.id
        for _ in range(5):
            client.topics.get(topic)
            with fork.Pool(4) as pool:
                print(*pool.map(publish, range(4), 1))
    """)
    assert len(set(ids)) == 20
    assert {event.id for event in client.events.list(topic)} == set(ids)


def test_a_child_closes_only_its_own_client(program):
    assert program("""
        client.topics.get(topic)
        if os.fork() == 0:
            signal.alarm(60)
            print(client.publish(topic, id="child").id)
            client.close()
            sys.exit()
        assert os.wait()[1] == 0
        print(client.publish(topic, id="parent").id)
    """) == ["child", "parent"]


def test_an_async_client_works_in_a_new_event_loop_of_the_child(program):
    assert program("""
        client = AsyncChronon(retry_for=0, timeout=60)
        async def publish(id):
            async with client:
                print((await client.publish(topic, id=id)).id)
        loop = asyncio.new_event_loop()
        loop.run_until_complete(client.topics.get(topic))
        if os.fork() == 0:
            asyncio.run(publish("child"))
            os._exit(0)
        os.wait()
        loop.run_until_complete(publish("parent"))
    """) == ["child", "parent"]


def test_a_child_that_leaves_an_open_consumer_settles_nothing(program):
    assert program("""
        client.publish(topic, id="a")
        with client.consume(topic, "g") as deliveries:
            next(deliveries)
            if os.fork() == 0:
                try:
                    next(deliveries)
                except RuntimeError:
                    sys.exit(7)
            print(os.waitstatus_to_exitcode(os.wait()[1]), client.groups.get(topic, "g").open)
        print(*[each.outcome for each in client.events.get(topic, "a").attempts])
    """) == ["7", "1", "succeeded"]


@pytest.mark.parametrize(("leave", "status"), [("sys.exit(7)", "7"), ("return", "0")])
@pytest.mark.parametrize(
    "run",
    [
        "client.consume(topic, 'g', until_idle=True).run(handle)",
        "client.consume(topic, 'g', until_idle=True).run(handle, concurrency=2)",
        "asyncio.run(AsyncChronon().consume(topic, 'g', until_idle=True).run(handle))",
    ],
)
def test_a_child_of_a_handler_ends_with_the_handler(program, run, leave, status):
    assert program(f"""
        def handle(_):
            if os.fork() == 0:
                signal.alarm(60)
                {leave}
            print(os.waitstatus_to_exitcode(os.wait()[1]), client.groups.get(topic, "g").open)
        client.publish(topic, id="a")
        {run}
        print(*[each.outcome for each in client.events.get(topic, "a").attempts])
    """) == [status, "1", "succeeded"]


def test_both_sides_of_a_fork_get_every_event_of_a_tail(program):
    assert program("""
        with client.tail(topic) as tail:
            client.publish(topic, id="a")
            if os.fork():
                os.wait()
            signal.alarm(60)
            print(next(tail).id)
    """) == ["a", "a"]


def test_a_child_leaves_the_development_node_of_its_parent(program):
    assert program("""
        from chronon.testing import DevNode
        with DevNode() as node:
            if os.fork() == 0:
                sys.exit()
            os.wait()
            print(bool(node.log()), node.client.publish("t").status)
    """) == ["True", "accepted"]
