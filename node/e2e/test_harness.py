"""The guarantees of the harness itself."""

import contextlib
import signal
import sys
from pathlib import Path

import pytest
from harness import Program, run, wait_until


def test_child_inherits_no_settings_or_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("TIDELOG_LOG", "KAFKA_NODE_ID", "http_proxy", "HTTPS_PROXY", "OTHER"):
        monkeypatch.setenv(name, "inherited")
    assert [line for line in run("env").splitlines() if line.endswith("=inherited")] == ["OTHER=inherited"]


def test_child_does_not_ignore_a_hangup_under_nohup() -> None:
    script = "import harness; child = harness.Program('sleep', 600); child.spawn().send_signal(1); print(child.wait())"
    output = run("env", f"PYTHONPATH={Path(__file__).parent}", "nohup", sys.executable, "-c", script)
    assert int(output) == -signal.SIGHUP


def test_failed_block_shows_the_log_and_kills_descendants(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(AssertionError, match="timed out"), Program("sh", "-c", "sleep 600 & echo $!; wait") as shell:
        child = int(wait_until(shell.log))
        wait_until(lambda: False, timeout=0)
    assert f"ends with:\n{child}" in capsys.readouterr().err
    # A child that has ended is a zombie until it is reaped, and then has no entry.
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        assert Path(f"/proc/{child}/stat").read_text().split()[2] in ("Z", "X"), "the child is still running"
