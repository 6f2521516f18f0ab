package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
)

// fixedLeader is a group of which only the leader's name is known.
type fixedLeader struct{ leader string }

func (l fixedLeader) Leader() string { return l.leader }

func (fixedLeader) LeaderChanged() <-chan struct{} { return nil }

func (fixedLeader) Status() Status { return Status{} }

func (fixedLeader) Read(context.Context) error { return nil }

func (fixedLeader) AddNode(context.Context, ledger.Node) error { return nil }

func (fixedLeader) RemoveNode(context.Context, string) error { return nil }

func (fixedLeader) Transfer(context.Context, string) error { return nil }

func (fixedLeader) Record(context.Context, []byte) error { return nil }

func (fixedLeader) Backup(_ context.Context, w io.Writer) error { _, err := w.Write(nil); return err }

func newBackend(leader string) *backend.Backend {
	return backend.New(backend.Config{NodeID: "n1", Group: fixedLeader{leader}})
}

func newRefusal(reason pair.Reason, detail string) error {
	return &pair.Refusal{Reason: reason, Detail: detail}
}

func wrapError(err error) error { return fmt.Errorf("somewhere: %w", err) }

func errorInfo(err error) *errdetails.ErrorInfo {
	for _, d := range status.Convert(err).Details() {
		if i, ok := d.(*errdetails.ErrorInfo); ok {
			return i
		}
	}
	return nil
}

func TestErrors(t *testing.T) {
	for _, tt := range []struct {
		err    error
		code   codes.Code
		reason pair.Reason
	}{
		{wrapError(leader.ErrNotLeading), codes.Unavailable, "NOT_LEADER"},
		{wrapError(leader.ErrBusy), codes.Unavailable, "BUSY"},
		{wrapError(leader.ErrOutcomeUnknown), codes.Unknown, "OUTCOME_UNKNOWN"},
		{wrapError(leader.ErrUnknownPair), codes.NotFound, "UNKNOWN_PAIR"},
		{wrapError(newRefusal(pair.ReasonStaleEpoch, "x")), codes.Aborted, "STALE_EPOCH"},
		{newRefusal(pair.ReasonStaleRevision, "x"), codes.Aborted, "STALE_REVISION"},
		{newRefusal(pair.ReasonChangeUndecided, "x"), codes.Aborted, "CHANGE_UNDECIDED"},
		{newRefusal(pair.ReasonExposed, "x"), codes.FailedPrecondition, "EXPOSED"},
		{newRefusal("HOST_CLAIMED", "x"), codes.FailedPrecondition, "HOST_CLAIMED"},
		{newRefusal("SESSION_REPLACED", "x"), codes.Aborted, "SESSION_REPLACED"},
		{newRefusal("TOO_MANY_SESSIONS", "x"), codes.ResourceExhausted, "TOO_MANY_SESSIONS"},
		{newRefusal(pair.ReasonNameTaken, "x"), codes.AlreadyExists, "NAME_TAKEN"},
		{newRefusal(pair.ReasonBadSpec, "x"), codes.InvalidArgument, "BAD_SPEC"},
		{newRefusal(pair.ReasonNoProcedure, "x"), codes.NotFound, "NO_SUCH_PROCEDURE"},
		{wrapError(NodeBehind("n1 is 136 entries behind", "wait")), codes.FailedPrecondition, "NODE_BEHIND"},
		{wrapError(NodeUnreachable("n5", "n5:7400")), codes.FailedPrecondition, "NODE_UNREACHABLE"},
		{errors.New("disk"), codes.Internal, "INTERNAL"},
		{context.Canceled, codes.Canceled, ""},
		{wrapError(context.DeadlineExceeded), codes.DeadlineExceeded, ""},
	} {
		got := newBackend("n2").ToStatus(tt.err, "sales")
		if status.Code(got) != tt.code || apierr.ReasonOf(got) != tt.reason {
			t.Errorf("%v: code %v, reason %q; want %v, %q", tt.err, status.Code(got), apierr.ReasonOf(got), tt.code, tt.reason)
		}
	}
	if err := newBackend("n2").ToStatus(nil, ""); err != nil {
		t.Errorf("no error became %v", err)
	}
}

// TestLimitsAreCounted: the refusing node counts a rejection once, even if another node forwards it. Only listed
// reasons are counted, because the metric exports them from the start.
func TestLimitsAreCounted(t *testing.T) {
	for reason, want := range map[pair.Reason]string{
		"TOO_MANY_SESSIONS": "sessions", "HOST_CLAIMED": "sessions", "TOO_MANY_HEARTBEATS": "heartbeats",
		"TOO_MANY_CALLS": "calls", "TOO_MANY_PAIRS": "pairs", "TOO_MANY_TOKENS": "enrolment", "TOO_MANY_ENROLMENTS": "enrolment",
		"TOKEN_UNKNOWN": "enrolment", "TOKEN_EXPIRED": "enrolment", "TOKEN_WRONG_HOST": "enrolment",
		"BAD_REQUEST": "request", "BAD_SPEC": "request",
		"STALE_EPOCH": "", "NOT_LEADER": "", "SESSION_REPLACED": "", "PERMISSION_DENIED": "",
	} {
		var counted []string
		s := newBackend("n2")
		s.CountRejection = func(why string) { counted = append(counted, why) }
		_ = s.ToStatus(s.ToStatus(newRefusal(reason, "x"), ""), "")
		if got := strings.Join(counted, " "); got != want || want != "" && !slices.Contains(RejectionReasons(), want) {
			t.Errorf("%s is counted as %q, want %q, which is one of %v", reason, got, want, RejectionReasons())
		}
	}
}

// TestErrorIncludesRemedy: metadata is for programs, the message for people.
func TestErrorIncludesRemedy(t *testing.T) {
	unreachable := "n5 is unreachable at n5:7400; start it, then retry"
	if got := NodeUnreachable("n5", "n5:7400").Error(); got != unreachable {
		t.Errorf("message %q, want %q", got, unreachable)
	}
	err := newBackend("n2").ToStatus(&pair.Refusal{Reason: pair.ReasonExposed, Detail: "it is exposed", Do: "wait"}, "sales")
	i := errorInfo(err)
	if i.GetDomain() != "witnessd" || i.GetMetadata()["pair"] != "sales" || i.GetMetadata()["leader"] != "n2" ||
		i.GetMetadata()["node"] != "n1" || i.GetMetadata()["do"] != "wait" {
		t.Errorf("got %v", i)
	}
	if got := status.Convert(err).Message(); got != "it is exposed; wait" {
		t.Errorf("message %q", got)
	}
	// The leader's status is forwarded unchanged.
	if again := newBackend("n3").ToStatus(err, "crm"); errorInfo(again).GetMetadata()["leader"] != "n2" {
		t.Errorf("forwarded: %v", errorInfo(again))
	}
	if _, named := errorInfo(newBackend("").ToStatus(leader.ErrBusy, "")).GetMetadata()["leader"]; named {
		t.Error("a leader is named although none is known")
	}
}

// TestOnlyUndeliveredCallsAreRetried: anything else may have changed something.
func TestOnlyUndeliveredCallsAreRetried(t *testing.T) {
	for err, want := range map[error]bool{
		newBackend("").ToStatus(leader.ErrNotLeading, ""):                           true,
		newBackend("").Refuse(&pair.Refusal{Reason: apierr.ReasonNoLeader}, ""):     true,
		newBackend("").ToStatus(leader.ErrOutcomeUnknown, ""):                       false,
		newBackend("").ToStatus(leader.ErrBusy, ""):                                 false,
		status.Error(codes.Unavailable, "connection reset"):                         false,
		newBackend("").ToStatus(newRefusal(pair.ReasonStaleEpoch, "somewhere"), ""): false,
		newBackend("").ToStatus(NodeBehind("n1 is behind", ""), ""):                 false,
		newBackend("").ToStatus(NodeUnreachable("n5", "n5:7400"), ""):               false,
	} {
		if got := apierr.NeverReachedLeader(err); got != want {
			t.Errorf("%v: undelivered = %v", err, got)
		}
	}
}
