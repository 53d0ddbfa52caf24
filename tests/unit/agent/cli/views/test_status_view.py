from dataclasses import replace

from rich.console import Console

from agent.cli.views.status_view import history, render
from agent.coordination.history import HistoryEntry, HistoryReason
from agent.decision.findings import Source, fault, warning
from agent.decision.group import FenceLayer
from agent.decision.view import EndpointView
from agent.reporting.status import (
    CloudspacePlace,
    GroupStatus,
    IntentStatus,
    OtherCheck,
    OtherNode,
    ReasonStatus,
    RemediationsStatus,
    RemediationStatus,
    SentinelStatus,
    StatusDocument,
    SyncWaitStatus,
    WatchdogStatus,
    WritesStatus,
)
from agent.reporting.verdict import with_verdict
from tests.unit.agent.reporting.samples import WALL_S, check_status, document, ha


def text(status: StatusDocument, only: str | None = None, *, columns: int = 200, details: bool = True) -> str:
    screen = Console(width=columns, markup=False, color_system=None, emoji=False)
    with screen.capture() as captured:
        screen.print(render(status, only, columns=columns, details=details))
    return captured.get()


def with_group_changes(**changes: object) -> StatusDocument:
    group: GroupStatus = replace(document().groups[0], **changes)  # type: ignore[arg-type]
    return replace(document(), groups=(with_verdict(group, "pg1"),))


def test_healthy_group_omits_details_and_fits_80_columns() -> None:
    healthy = with_group_changes(writes=WritesStatus(taken=True, node="pg1", for_s=42.0))
    output = text(healthy, columns=80, details=False)
    assert output.startswith("pg-main: healthy")
    assert all(len(line.rstrip()) <= 80 for line in output.splitlines())
    assert not {"Renew", "epoch", "0", "0 B", "fencing", "pg-alive"} & set(output.replace("\n", " ").split(" "))
    assert "2 checks are healthy" in output
    unhealthy = replace(healthy, checks=(check_status(), check_status("gateway", "tcp", "unhealthy")))
    assert [line.split()[:2] for line in text(unhealthy, columns=80, details=False).splitlines()[-2:]] == [
        ["gateway", "unhealthy"],
        ["1", "other"],
    ]


def test_node_count_is_shown_as_unknown_for_a_cluster_without_results() -> None:
    single_cluster = replace(ha(), enabled=False, secondary=None, primary=CloudspacePlace(), available_nodes=(None,), differences=())
    expected = "HA disabled. primary cluster: node count unknown"
    assert expected in text(replace(document(), ha=single_cluster)).splitlines()


def test_selecting_a_group_hides_checks_and_other_groups() -> None:
    assert "pg-alive" not in text(document(), "pg-main")
    assert "west" not in text(document(), "pg-main")
    assert "leader pg1" not in text(document(), "other")


def test_pause_missing_fences_and_unreachable_coordinator_are_highlighted() -> None:
    reasons = (ReasonStatus("paused", "the group is paused"), ReasonStatus("no_heir", "no member could take over"))
    blocking = tuple(reason.sentence for reason in reasons)
    paused = text(with_group_changes(paused=True, blocking=blocking, reasons=reasons, failover_possible=False))
    assert "PAUSED" in paused
    assert "no member could take over" in paused
    assert paused.lower().count("paused") == 1, "the pause is mentioned once"
    fences = replace(document().groups[0].fences, standing=(), refused="its deadline passed")
    unfenced = text(with_group_changes(fences=fences))
    assert "not in place: seal, watchdog" in unfenced
    assert "armed: its deadline passed" in unfenced
    without_coordinator = replace(document(), coordination=replace(document().coordination, up=False))
    assert "UNREACHABLE" in text(without_coordinator)


def test_missing_kernel_fence_is_shown_with_its_reason() -> None:
    no_kernel_fence = replace(document().groups[0].fences, kernel_problem="no right")
    assert "seal+watchdog (no kernel fence: no right)" in " ".join(text(with_group_changes(fences=no_kernel_fence)).split())
    assert "! the kernel fence" not in text(with_group_changes(fences=no_kernel_fence)), "with `fence: auto` it is optional"
    required = replace(no_kernel_fence, required=(FenceLayer.KERNEL,))
    assert "! the kernel fence is not armed: no right" in text(with_group_changes(fences=required))


def test_sync_wait_names_the_unresponsive_standbys() -> None:
    assert "no response" not in text(document())
    waits = text(with_group_changes(sync_wait=SyncWaitStatus(("pg2",), 1.44, 1.56)))
    assert "pg2 for 1.4 s; it leaves the sync set in 1.6 s" in waits
    late = text(with_group_changes(sync_wait=SyncWaitStatus(("pg2", "pg3"), 7.0, 0.0)))
    assert "pg2, pg3 for 7.0 s; it leaves the sync set as soon as" in late


def test_unknown_values_are_shown_as_a_dash() -> None:
    unknown = text(
        with_group_changes(leader=None, epoch=None, lease_remaining_s=None, lease_moved_s=None, votes_needed=None, sync_set=None)
    )
    assert "leader none, epoch -, no lease seen, failover votes 0 of -" in unknown
    assert "renewed 0.3 s ago" in text(with_group_changes(lease_remaining_s=None))


def test_redis_position_is_shown_as_an_offset() -> None:
    output = text(with_group_changes(engine="redis"))
    assert all(part in output for part in ("Offset", str(0x3000148), "replica"))
    assert "LSN" not in output


def test_data_is_not_interpreted_as_markup() -> None:
    intent = IntentStatus("i1", "switchover", "pg2", "anna [red]", "[/] :smile:", 2.0)
    assert "anna [red] 2 s ago: [/] :smile:" in text(with_group_changes(intents=(intent,), sentence="[bold]x[/bold]"))
    assert "[bold]x[/bold]" in text(with_group_changes(sentence="[bold]x[/bold]"))


def test_granted_and_denied_watchdog_protections_are_shown() -> None:
    assert "watchdog" not in text(document()).splitlines()[1]
    watchdog = WatchdogStatus(alive=True, pid=7, memory_locked="yes", real_time="Operation not permitted", oom_protected="yes")
    line = text(replace(document(), watchdog=watchdog)).splitlines()[1]
    assert line == "watchdog (PID 7): memory locking; no real-time priority (Operation not permitted); OOM protection"
    with_device = replace(watchdog, real_time="yes", device="yes, /dev/watchdog after 4 s without food")
    assert text(replace(document(), watchdog=with_device)).splitlines()[1].endswith("; device (/dev/watchdog after 4 s without food)")
    without_device = replace(watchdog, device="/dev/watchdog cannot be opened: No such file")
    assert "no device (/dev/watchdog cannot be opened" in text(replace(document(), watchdog=without_device))
    assert "systemctl start quorate-watchdog" in text(replace(document(), watchdog=WatchdogStatus(alive=False)))


def test_state_directory_problems_are_shown_above_the_groups() -> None:
    full = "the state folder cannot be written (No space left on device)"
    assert text(replace(document(), state_problems=(full,))).splitlines()[1] == f"! {full}"


def test_sentinel_group_shows_sentinels_instead_of_lease_and_fences() -> None:
    reachable = SentinelStatus("a:1", answers=True, agrees=True, master="r:1", epoch=3, tilted=True, problem="", age_s=0.1)
    unreachable = SentinelStatus("b:1", answers=False, agrees=False, master=None, epoch=None, tilted=False, problem="it is gone", age_s=0.1)
    output = text(with_group_changes(sentinels=(reachable, unreachable)))
    assert "  leader pg1, epoch 3, Sentinel a:1 in TILT reports master r:1, Sentinel b:1 is unreachable" in output
    assert "fencing" not in output


def test_client_routing_and_its_problems_are_shown() -> None:
    endpoints = (EndpointView("dns db", 3, here=True), EndpointView("dns rw", 3, here=False, sentence="rw is 192.0.2.12"))
    members = tuple(replace(m, signposts=endpoints if m.name == "pg1" else ()) for m in document().groups[0].members)
    output = text(with_group_changes(members=members))
    assert "  ! pg1: dns rw does not send clients to pg1 (rw is 192.0.2.12)" in output
    assert next("dns db" in line and "dns rw" not in line for line in output.splitlines() if line.startswith("  pg1 "))


def test_wrong_route_is_described_once_and_not_in_the_health_column() -> None:
    route = EndpointView("dns rw", 3, here=False, sentence="rw is 192.0.2.12")
    leader, *standbys = document().groups[0].members
    leader = replace(leader, signposts=(route,))
    findings = route.as_fault("pg1"), fault(Source.SERVER, "disk_full", "the disk is full", node="pg1")
    output = text(with_group_changes(members=(leader, *standbys), findings=findings), details=False)
    assert output.count("192.0.2.12") == 1
    assert "wrong route, disk full" in next(line for line in output.splitlines() if line.startswith("  pg1 "))


def test_open_remediations_are_shown_with_the_approve_command() -> None:
    runs = tuple(
        RemediationStatus(f"r{number}", "shop-hangs", "edge1", "ShopDown", state, sentence, WALL_S - 120)
        for number, (state, sentence) in enumerate((("asks", "a person has to agree"), ("acting on edge1", "")))
    )
    output = text(replace(document(), remediations=RemediationsStatus("anna: storage work", runs))).splitlines()
    assert output[-3:] == [
        "! remediations were paused by anna: storage work. To resume: quorate remediation resume",
        "! shop-hangs on edge1 (alert ShopDown, 2 min ago): a person has to agree. To approve: quorate remediation approve r0",
        "! shop-hangs on edge1 (alert ShopDown, 2 min ago): acting on edge1",
    ]


def test_history_drops_less_important_columns_on_a_narrow_screen() -> None:
    entry = HistoryEntry(2, "pg2", "pg1", HistoryReason.CRASHED, WALL_S - 1, WALL_S, 0.64, 3, 0, "pg1 gave up: its service crashed")
    pause = replace(entry, reason=HistoryReason.PAUSED, duration_s=0.0, sentence="anna: storage work")
    for columns, titles in ((80, ["Downtime", "Details"]), (200, ["lost", "Epoch", "TL", "Details"])):
        screen = Console(width=columns, color_system=None)
        with screen.capture() as captured:
            screen.print(history({"pg-main": (entry, pause)}, columns))
        head, *lines = captured.get().splitlines()
        assert head.split()[-len(titles) :] == titles
        assert all(len(line.rstrip()) <= columns for line in lines)
        assert "anna: storage work" in lines[-1]


def test_last_errors_replay_lag_and_warnings_are_shown_as_text() -> None:
    members = tuple(replace(m, last_error=f"[bold]{m.name} failed", replay_lag_bytes=3 << 20) for m in document().groups[0].members)
    output = text(with_group_changes(members=members, findings=(warning(Source.GROUP, "slot", "slot [cdc] is lost"),)), details=False)
    assert all(part in output for part in ("last error on pg2: [bold]pg2 failed", "3.0 MiB", "warning: slot [cdc] is lost"))


def test_missing_fences_are_a_problem_only_outside_a_pause() -> None:
    fences = replace(document().groups[0].fences, required=(FenceLayer.SEAL,), standing=())
    assert "seal" in text(with_group_changes(fences=fences), details=False)
    assert "seal" not in text(with_group_changes(fences=fences, paused=True), details=False)


def test_old_check_results_of_another_node_show_their_age() -> None:
    def last_line(heard_s: float) -> str:
        other = OtherNode("pg2", heard_s, checks=(OtherCheck("disk", "degraded", 5.0, "91 % full"),))
        return text(replace(document(), others=(other,))).splitlines()[-1]

    assert last_line(2.0).endswith("91 % full")
    assert "10 min" in last_line(600.0)
