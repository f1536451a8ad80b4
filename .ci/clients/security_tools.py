"""Manages users, ACLs and quotas with Kafka's ConfigCommand and AclCommand.

Usage: security_tools.py PATH/TO/tidelog DIRECTORY JARS
"""

import pathlib
import re
import subprocess
import sys

from connect_cluster import JAVA, write_properties
from harness import Checks, expect_equal
from observer import TIMEOUT
from secure_broker import SecureNode, for_java, password, started

ACLS, CONFIGS = "org.apache.kafka.tools.AclCommand", "kafka.admin.ConfigCommand"


def check_tools(node: SecureNode, jars: str, checks: Checks) -> None:
    def run(tool: str, arguments: str, user: str = "admin", error: str = "") -> str:
        config = write_properties(node.directory / "client.properties", for_java(node.login(user)))
        command = [*JAVA, "-cp", f"{jars}/*", tool, "--bootstrap-server", node.address, "--command-config", config]
        result = subprocess.run(command + arguments.split(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                text=True, timeout=TIMEOUT, check=False)
        assert bool(result.returncode) == bool(error) and error in result.stdout, result.stdout[:1500]
        return result.stdout

    def acls(arguments: str = "") -> list[str]:
        entries = re.findall(r"operation=(\w+), permissionType=(\w+)", run(ACLS, f"--list {arguments}"))
        return sorted(f"{permission} {operation}" for operation, permission in entries)

    def configs(arguments: str) -> list[str]:
        return sorted(re.findall(r"[\w-]+=(?:iterations=)?\d+", run(CONFIGS, f"--describe {arguments}")))

    credential = "SCRAM-SHA-512=iterations=8192"
    with checks.check("ConfigCommand: creates a user, who can log in and has no rights"):
        run(CONFIGS, f"--alter --user alice --add-config SCRAM-SHA-512=[iterations=8192,password={password('alice')}]")
        run(ACLS, "--list", "alice", "ClusterAuthorizationException")
    with checks.check("ConfigCommand: sets and describes quotas"):
        run(CONFIGS, "--alter --user alice --add-config producer_byte_rate=1000,consumer_byte_rate=2000")
        run(CONFIGS, "--alter --user-defaults --client app --add-config producer_byte_rate=3000")
        expect_equal([credential, "consumer_byte_rate=2000", "producer_byte_rate=1000"], configs("--entity-type users"))
        expect_equal(["producer_byte_rate=3000"], configs("--entity-type users --entity-type clients"))
    with checks.check("AclCommand: adds ACLs and lists those that match a topic"):
        run(ACLS, "--add --allow-principal User:alice --producer --topic app- --resource-pattern-type prefixed")
        run(ACLS, "--add --deny-principal User:* --deny-host 127.0.0.2 --operation Write --topic app-1")
        run(ACLS, "--add --allow-principal User:alice --operation Alter --cluster")
        expected = ["ALLOW CREATE", "ALLOW DESCRIBE", "ALLOW WRITE", "DENY WRITE"]
        expect_equal(expected, acls("--topic app-1 --resource-pattern-type match"))
    with checks.check("AclCommand: the user and the ACLs survive kill -9, and the user removes ACLs"):
        node.kill_and_restart()
        run(ACLS, "--remove --force --topic app-2 --resource-pattern-type match", "alice")
        expect_equal(["ALLOW ALTER", "DENY WRITE"], acls())
    with checks.check("ConfigCommand: deletes a quota and a user"):
        run(CONFIGS, "--alter --user alice --delete-config producer_byte_rate")
        run(CONFIGS, "--alter --user alice --delete-config SCRAM-SHA-512")
        expect_equal(["consumer_byte_rate=2000"], configs("--user alice"))
        run(ACLS, "--list", "alice", "SaslAuthenticationException")
        node.is_fine()


def main() -> int:
    tidelog, directory, jars = sys.argv[1:]
    node, checks = SecureNode(tidelog, pathlib.Path(directory)), Checks()
    with started(node):
        check_tools(node, jars, checks)
    return 1 if checks.failed else 0


if __name__ == "__main__":
    sys.exit(main())
