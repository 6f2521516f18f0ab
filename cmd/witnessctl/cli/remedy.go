package cli

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
)

// This file tells users of witnessctl what to do about an error that came without a remedy.

// errorSubject is the target of a command: a pair, a cluster, or the nodes of the witness.
type errorSubject struct {
	Pair     string   // as the user typed it; empty if the command names no pair
	Cluster  string   // likewise
	Similar  []string // similar names, if the pair or cluster does not exist
	Misnamed bool     // the name of the pair belongs to a cluster
	Nodes    bool
}

// showCommand returns the command that shows the subject's state.
func (s errorSubject) showCommand() string {
	switch {
	case s.Nodes:
		return "witnessctl status"
	case s.Cluster != "":
		return "witnessctl cluster show " + s.Cluster
	}
	return "witnessctl pair show " + cmp.Or(s.Pair, "NAME")
}

// remedyFor returns the remedy for a refusal that came without one. For a reason code that is newer than this
// program, it names a command with more information.
func (s errorSubject) remedyFor(reason string, cmd *cobra.Command) string {
	switch {
	case s.Nodes:
		return nodeRemedy(reason)
	case reason == "BAD_SPEC", reason == "BAD_REQUEST":
		return "see " + cmd.CommandPath() + " --help"
	case reason == "READINESS_CHECK_FAILED" && cmd.Name() == "upgrade":
		return "fix the cause on every host, and repeat the command; see docs/guides/postgresql-upgrade.md"
	case s.Cluster != "":
		return clusterRemedy(reason, s.Cluster)
	}
	return cmp.Or(pairRemedy(reason, cmp.Or(s.Pair, "NAME")), s.defaultRemedy())
}

// suggestNames suggests what the user may have meant by an unknown name, or returns "".
func (s errorSubject) suggestNames() string {
	kind := "pair"
	switch {
	case s.Misnamed:
		return s.Pair + " is a cluster: see witnessctl cluster show " + s.Pair
	case len(s.Similar) == 0:
		return ""
	case s.Cluster != "":
		kind = "cluster"
	}
	return "did you mean " + strings.Join(s.Similar, " or ") + "? If not, see witnessctl " + kind + " list"
}

// noLeaderHint explains what still works while the witness has no leader.
func (s errorSubject) noLeaderHint() string {
	if s.Cluster != "" {
		return "until then no vote can move; cluster list, cluster show and events work with --stale"
	}
	return "until then nothing fails over, and a primary may have stopped: run witness-agent status on its host; " +
		"pair list, pair show and events work with --stale"
}

// defaultRemedy names a command with more information.
func (s errorSubject) defaultRemedy() string {
	if s.Pair == "" {
		return "see witnessctl status and witnessctl events"
	}
	return "see witnessctl pair explain " + s.Pair
}

func clusterRemedy(reason, cluster string) string {
	switch reason {
	case "UNKNOWN_CLUSTER", "UNKNOWN_PAIR":
		return "see witnessctl cluster list"
	case "NAME_TAKEN":
		return "choose a name that no pair or cluster has"
	case "NODE_BEHIND":
		return "start or upgrade all nodes of the witness: see witnessctl status"
	default:
		return "see witnessctl cluster explain " + cluster
	}
}

func nodeRemedy(reason string) string {
	switch reason {
	case "NODE_UNREACHABLE":
		return "start it with an empty data directory, and check --raft and --api from the other nodes; " +
			"see witnessctl status"
	case "NODE_BEHIND":
		return "wait until it has caught up, or choose another: witnessctl status"
	default:
		return "see witnessctl status"
	}
}

// pairRemedy returns the remedy for a reason code, or "" if there is none.
func pairRemedy(reason, pair string) string {
	explain := "see witnessctl pair explain " + pair
	switch reason {
	case "UNKNOWN_PAIR":
		return "see witnessctl pair list; a removed pair can be found only by its id"
	case "NAME_TAKEN":
		return "choose another name, or remove that pair first"
	case "STALE_REVISION", "STALE_EPOCH":
		return "the pair has changed; check its state before you retry: witnessctl pair show " + pair
	case "PROCEDURE_UNDER_WAY", "CHANGE_UNDECIDED":
		return "wait for it to finish: witnessctl pair watch " + pair
	case "FORMING", "WITNESS_RESTORED", "AGENT_AHEAD_OF_RECORD", "GRACE", "LEASE_OUTSTANDING", "PROMISE_OUTSTANDING",
		"MIRROR_NOT_HEARD_THIS_LEADER", "MIRROR_NOT_PROMOTABLE", "MIRROR_NOT_FOLLOWING", "EXPOSED", "TIMED_OUT",
		"HOST_HAS_OTHER_RIGHT", "HOST_CONFLICT", "EPOCH_FILE_MISSING":
		return explain
	case "MIRROR_SILENT", "PRIMARY_SILENT", "HOST_SILENT":
		return "check the agent on that host; " + explain
	case "MODE_NOT_AUTOMATIC":
		return "witnessctl pair resume " + pair
	case "RIGHT_SOLE":
		return "pause the pair first: witnessctl pair pause " + pair + " --reason ..."
	case "MIRROR_HEARS_PRIMARY":
		return "the primary is still running: use witnessctl pair switchover " + pair
	case "HOST_OFF_NOT_CONFIRMED":
		return "make sure that the primary is powered off or isolated from its clients, then add --host-off HOST"
	case "LOSS_NOT_ACCEPTED":
		return "bring the primary back if you can; otherwise see what would be lost with witnessctl pair failover " + pair +
			" --dry-run, and then add --accept-loss"
	case "FENCING_FAILED":
		return "fence the old primary manually, then retry with --host-off HOST"
	case "LOSS_NOT_EXCLUDED":
		return "wait for the primary, or accept the loss: witnessctl pair failover " + pair + " --accept-loss ..."
	case "REPLICA_BEHIND":
		return "wait until it has caught up: witnessctl replica list " + pair
	case "REPLICAS_NOT_SUPPORTED":
		return "see the requirements in docs/guides/replicas.md"
	case "BETTER_COPY":
		return "compare the copies with witnessctl pair failover " + pair + " --dry-run, and name one with --to"
	case "MIRROR_CAN_TAKE_OVER":
		return "let the mirror take over instead; " + explain
	case "STRICT_WITHOUT_MIRROR", "OLDER_THAN_PAIR":
		return "see witnessctl pair show " + pair
	case "CRITICAL_WARNING":
		return "fix the cause, or add --accept-warnings"
	case "WOULD_DISCARD":
		return "add --accept-discard if you accept that; see docs/guides/switchover.md"
	case "ONLY_WATCHED":
		return "for automatic failover, configure another engine for the instance (docs/reference/sql-server.md)"
	case "GROUP_CHANGE":
		return "see witnessctl status"
	case "PAIRS_NOT_READY", "STEP_FAILED":
		return "fix the problems above, then repeat the command; completed steps are kept"
	case "NO_SUCH_PROCEDURE":
		return "see witnessctl pair list and witnessctl events"
	default:
		return ""
	}
}
