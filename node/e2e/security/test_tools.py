"""Manages users, ACLs and quotas with Kafka's ConfigCommand and AclCommand."""

import re

from harness import attempt, jars, java, write_properties

from .secure_broker import SecureNode, for_java, password

ACLS, CONFIGS = "org.apache.kafka.tools.AclCommand", "org.apache.kafka.tools.ConfigCommand"


def test_tools_manage_users_acls_and_quotas() -> None:
    def run(tool: str, arguments: str, user: str = "admin", error: str = "") -> str:
        config = write_properties(node.directory / "client.properties", for_java(node.login(user)))
        command = [*java(jars("tools.xml")), tool, "--bootstrap-server", node.address, "--command-config", config]
        result = attempt(*command, *arguments.split())
        output = result.stdout + result.stderr
        assert bool(result.returncode) == bool(error) and error in output, output[:1500]
        return output

    def acls(arguments: str = "") -> list[str]:
        entries = re.findall(r"operation=(\w+), permissionType=(\w+)", run(ACLS, f"--list {arguments}"))
        return sorted(f"{permission} {operation}" for operation, permission in entries)

    def configs(arguments: str) -> list[str]:
        return sorted(re.findall(r"[\w-]+=(?:iterations=)?\d+", run(CONFIGS, f"--describe {arguments}")))

    credential = "SCRAM-SHA-512=iterations=8192"
    with SecureNode() as node:
        # ConfigCommand: creates a user, who can log in and has no rights.
        run(CONFIGS, f"--alter --user alice --add-config SCRAM-SHA-512=[iterations=8192,password={password('alice')}]")
        run(ACLS, "--list", "alice", "ClusterAuthorizationException")
        # ConfigCommand: sets and describes quotas.
        run(CONFIGS, "--alter --user alice --add-config producer_byte_rate=1000,consumer_byte_rate=2000")
        run(CONFIGS, "--alter --user-defaults --client app --add-config producer_byte_rate=3000")
        assert configs("--entity-type users") == [credential, "consumer_byte_rate=2000", "producer_byte_rate=1000"]
        assert configs("--entity-type users --entity-type clients") == ["producer_byte_rate=3000"]
        # AclCommand: adds ACLs and lists those that match a topic.
        run(ACLS, "--add --allow-principal User:alice --producer --topic app- --resource-pattern-type prefixed")
        run(ACLS, "--add --deny-principal User:* --deny-host 127.0.0.2 --operation Write --topic app-1")
        run(ACLS, "--add --allow-principal User:alice --operation Alter --cluster")
        expected = ["ALLOW CREATE", "ALLOW DESCRIBE", "ALLOW WRITE", "DENY WRITE"]
        assert acls("--topic app-1 --resource-pattern-type match") == expected
        # AclCommand: the user and the ACLs survive kill -9, and the user removes ACLs.
        node.kill_and_restart()
        run(ACLS, "--remove --force --topic app-2 --resource-pattern-type match", "alice")
        assert acls() == ["ALLOW ALTER", "DENY WRITE"]
        # ConfigCommand: deletes a quota and a user.
        run(CONFIGS, "--alter --user alice --delete-config producer_byte_rate")
        run(CONFIGS, "--alter --user alice --delete-config SCRAM-SHA-512")
        assert configs("--user alice") == ["consumer_byte_rate=2000"]
        run(ACLS, "--list", "alice", "SaslAuthenticationException")
        node.assert_healthy()
