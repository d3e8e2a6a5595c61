"""Requests that would move a replica or its leader."""

import nodes
from cluster import cluster
from kafka.structs import TopicPartitionReplica
from kafka_case import WAIT, KafkaCase

from kafka import KafkaAdminClient, TopicPartition, errors

PREFERRED = 0


class Replicas(KafkaCase):
    def python_admin(self):
        admin = KafkaAdminClient(bootstrap_servers=self.servers)
        self.addCleanup(admin.close)
        return admin

    def test_no_partition_needs_an_election(self):
        self.create()
        wanted = {self.name: [0, 1, -1], "never-created": [0]}
        answer = self.python_admin().elect_leaders(PREFERRED, wanted, raise_errors=False)
        rows = [row for topic in answer.replica_election_results for row in topic.partition_result]
        expected = [errors.ElectionNotNeededError] + [errors.UnknownTopicOrPartitionError] * 3
        self.assertEqual([errors.for_code(row.error_code) for row in rows], expected)

    def test_a_replica_stays_in_its_directory(self):
        self.create()
        admin = self.python_admin()
        replica = TopicPartitionReplica(self.name, 0, 1)
        for path, expected in [("/chronon", errors.NoError), ("/elsewhere", errors.LogDirNotFoundError)]:
            self.assertEqual(admin.alter_replica_log_dirs({replica: path}), {replica: expected})

    def test_only_the_present_replicas_can_be_assigned(self):
        first, *_ = self.enterContext(cluster(nodes.BINARY, 3))
        self.use(first)
        self.create()
        admin = self.python_admin()
        partition = TopicPartition(self.name, 0)

        def outcome(replicas):
            return admin.alter_partition_reassignments({partition: replicas})[partition]

        def accepts_the_present_replicas():
            replicas = self.admin().list_topics(self.name, WAIT).topics[self.name].partitions[0].replicas
            return len(replicas) == 3 and outcome(replicas) is None

        # The leader may still move between the two requests.
        nodes.until(accepts_the_present_replicas)
        for replicas in ([1], [1, 2, 4], [1, 2, 3, 3]):
            self.assertIs(outcome(replicas), errors.InvalidReplicationAssignmentError)
        self.assertIs(outcome(None), errors.NoReassignmentInProgressError)
