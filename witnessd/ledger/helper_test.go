package ledger

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// The format levels that only old logs have below them, named after what each has added.
const (
	levelDrills       = 4
	levelReplicas     = 6
	levelClusters     = 7
	levelMaintenance  = 8
	levelMarks        = 9
	levelExaminations = 10
	levelHealth       = 10
)

// node drives a ledger as the replicated log would, with commands based on the ledger's current state.
type node struct {
	*Ledger
	t     testing.TB
	index uint64
	term  uint64
	log   []logged
}

// logged is an entry with its place in the log.
type logged struct {
	index, term uint64
	data        []byte
}

func newNode(t testing.TB) *node { return &node{Ledger: New(), t: t, term: 3} }

// applyEntry applies an entry with the next index; some indexes belong to Raft itself and are left out.
func (n *node) applyEntry(data []byte) Result {
	n.t.Helper()
	n.index += 1 + n.index%3
	n.log = append(n.log, logged{n.index, n.term, data})
	result, ok := n.Apply(n.index, n.term, data).(Result)
	if !ok || result.Index != n.index {
		n.t.Fatalf("entry %d: result is %+v", n.index, result)
	}
	return result
}

// command wraps a body in a command based on the ledger's current state.
func (n *node) command(id pair.ID, body pair.Body) pair.Command {
	revision := n.FirstRevision()
	if r, ok := n.Pair(id); ok {
		revision = r.Revision
	}
	return pair.Command{
		Pair: id, Revision: revision, Term: pair.Term(n.term), At: 1_700_000_000_000 + int64(n.index)*250, Body: body,
	}
}

// tryApply proposes a body, which may be refused.
func (n *node) tryApply(id pair.ID, body pair.Body) Result {
	n.t.Helper()
	return n.applyEntry(EncodeCommand(n.command(id, body)))
}

// mustApply proposes a body, which must be accepted.
func (n *node) mustApply(id pair.ID, body pair.Body) pair.Record {
	n.t.Helper()
	result := n.tryApply(id, body)
	if result.Refusal != nil {
		n.t.Fatalf("%T for %s: %v", body, id, result.Refusal)
	}
	return result.Record
}

// createReadyPair makes a pair that serves.
func (n *node) createReadyPair(id pair.ID, name string) {
	n.t.Helper()
	n.mustApply(id, create(name))
	n.mustApply(id, pair.Begin{})
}

// snapshotBytes returns the ledger's snapshot.
func (n *node) snapshotBytes() []byte {
	n.t.Helper()
	return snapshotBytes(n.t, n.Ledger)
}

func snapshotBytes(t testing.TB, l *Ledger) []byte {
	t.Helper()
	write, err := l.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := write(&out); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func restoreFrom(t testing.TB, snapshot []byte) *Ledger {
	t.Helper()
	l := New()
	if err := l.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	return l
}

func create(name string) pair.Create {
	return pair.Create{
		Name: name, Primary: "alpha", Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(), By: "ann",
		Members: [2]pair.Member{{Host: "alpha", Instance: "main"}, {Host: "beta", Instance: "main"}},
	}
}

func member(host pair.HostID) pair.Member {
	return pair.Member{
		Host: host, Instance: "main", LinkAddress: string(host) + ":7401",
		ServiceAddress: string(host) + ":5432", Engine: "postgres", SystemID: "7301",
	}
}

// writeLifeCycle uses every body at least once, on four pairs and three nodes.
func (n *node) writeLifeCycle() {
	for i := range 3 {
		n.applyEntry(EncodeSetNode(Node{
			ID: fmt.Sprintf("w%d", i), RaftAddress: fmt.Sprintf("w%d:7400", i), APIAddress: fmt.Sprintf("w%d:7402", i),
		}))
	}
	n.applyEntry(EncodeRemoveNode("w1"))
	n.applyEntry(EncodeSetNode(Node{ID: "w2", RaftAddress: "w2.example:7400", APIAddress: "w2.example:7402"}))

	n.createReadyPair("id-sales", "sales")
	n.mustApply("id-sales", pair.Announce{Member: member("alpha")})
	n.mustApply("id-sales", pair.Announce{Member: member("beta")})
	n.mustApply("id-sales", pair.Arm{Host: "alpha"})
	n.mustApply("id-sales", pair.Promote{To: "beta", Procedure: "p1", Cause: "alpha is silent"})
	n.mustApply("id-sales", pair.Expose{Host: "beta", Cause: "alpha is lost"})
	n.mustApply("id-sales", pair.EndProcedure{ID: "p1", Done: true})
	n.mustApply("id-sales", pair.Note{Kind: pair.FactWouldFailOver, Cause: "beta is silent"})
	n.mustApply("id-sales", pair.ReplaceMirror{Member: member("gamma"), By: "bob"})
	n.term++

	patient, _ := pair.ProfilePolicy("patient")
	n.createReadyPair("id-stock", "stock")
	n.mustApply("id-stock", pair.SetPolicy{Policy: patient, By: "ann"})
	n.mustApply("id-stock", pair.SetPolicy{Policy: pair.DefaultPolicy(), By: "ann"})
	n.mustApply("id-stock", pair.LowerLongest{To: pair.DefaultPolicy().Lease})
	n.mustApply("id-stock", pair.SetMode{Mode: pair.ModeManual, Pause: pair.Pause{By: "ann", Reason: "patching"}})
	n.mustApply("id-stock", pair.StartProcedure{Procedure: pair.Procedure{
		ID: "p2", Kind: pair.KindSwitchover, Step: pair.StepRelease, Epoch: 1, Target: "beta",
		Timeout: 30 * time.Second, By: "ann", Reason: "patching", Started: 1_700_000_000_500,
	}})
	n.mustApply("id-stock", pair.StepProcedure{ID: "p2", Step: pair.StepPromote, Timeout: time.Minute, Cause: "released"})
	n.mustApply("id-stock", pair.Reinstate{Cause: "beta would not start"})
	n.mustApply("id-stock", pair.EndProcedure{ID: "p2", Reason: pair.ReasonAborted, Detail: "beta would not start"})

	n.mustApply("id-old", create("old"))
	n.mustApply("id-old", pair.Remove{Cause: "never used"})
	n.mustApply("id-new", create("old"))

	n.applyEntry(EncodeRestore(1, 1_700_000_900_000))
	n.mustApply("id-sales", pair.Adopt{Epoch: 9, Primary: "gamma", Cause: "both agents reported"})
	n.mustApply("id-sales", pair.StartProcedure{Procedure: pair.Procedure{
		ID: "p3", Kind: pair.KindForced, Step: pair.StepFence, Epoch: 9, Target: "beta",
		Timeout: time.Minute, AcceptLoss: true, HostOff: "gamma", By: "bob", Reason: "fire", Started: 1,
	}})
	n.tryApply("id-stock", pair.Arm{Host: "beta"})

	n.applyEntry(EncodeRaise(1))
	n.mustApply("id-sales", pair.Note{Kind: pair.FactHookFailed, Cause: "hook notify on beta failed", Host: "beta"})
	n.applyEntry(EncodeDelivered(Cursor{Webhook: "pager", Sequence: 12}, Cursor{Webhook: "chat"}))
	n.applyEntry(EncodeDelivered(Cursor{Webhook: "pager", Sequence: 14}))

	n.applyEntry(EncodeRaise(2))
	asked := AuditDetails{Call: "Pause", From: "10.0.0.9:4711", Request: `{"pair":"sales"}`, BasedOn: 7, Outcome: OutcomeOK}
	n.applyEntry(EncodeAudit(Audit{At: 1_700_001_000_000, Pair: "id-sales", PairName: "sales", By: "user ann (operator)",
		Asked: asked}))
	n.applyEntry(EncodeSetLabels("id-sales", []string{"team=payroll", "env=prod"}))
	asked.Call = "SetLabels"
	labelled := Audit{At: 1_700_001_000_500, Pair: "id-stock", PairName: "stock", By: "user bob (admin)", Asked: asked}
	n.applyEntry(labelled.With(EncodeSetLabels("id-stock", []string{"env=test"})))
	n.applyEntry(EncodeSetLabels("id-stock", nil))
	for i, host := range []pair.HostID{"gamma", "delta", "beta"} {
		n.applyEntry(EncodeCreateToken(Token{ID: fmt.Sprintf("t%d", i), Hash: [32]byte{byte(i)}, Host: host,
			Expires: 1_700_009_000_000}, 1_700_001_000_000))
	}
	n.applyEntry(EncodeUseToken(Token{ID: "t1", Hash: [32]byte{1}, Host: "delta"}, 1_700_001_100_000))
	n.applyEntry(EncodeRevokeToken("t2"))
	asked.Call, asked.Outcome = "AddNode", "NODE_UNREACHABLE"
	n.applyEntry(EncodeAudit(Audit{At: 1_700_001_001_000, By: "user bob (admin)", Asked: asked}))
	n.mustApply("id-sales", pair.Note{Kind: pair.FactHookFailed, Cause: "hook notify on beta failed", Host: "beta"})
}

// writeSharedConfig appends the entries of format level 3.
func (n *node) writeSharedConfig() {
	n.applyEntry(EncodeRaise(3))
	n.createReadyPair("id-shop", "shop")
	n.mustApply("id-shop", pair.Share{Settings: []pair.Setting{{Name: "work_mem", Value: "64MB"}}, By: "ann"})
	n.mustApply("id-shop", pair.SettleShared{Keep: true, Cause: "alpha and beta have it"})
	n.mustApply("id-shop", pair.Share{Logins: []string{"host app app 10.0.0.0/8 scram-sha-256", "hostssl a b c cert"}, By: "bob"})
	n.mustApply("id-shop", pair.SettleShared{Cause: "beta refuses hostssl a b c cert"})
	n.mustApply("id-shop", pair.StartProcedure{Procedure: pair.Procedure{
		ID: "p4", Kind: pair.KindRestart, Step: pair.StepRestart, Epoch: 1, Target: "beta", Timeout: time.Minute,
		Run: "4711@12", By: "ann", Reason: "more connections", Started: 1_700_002_000_000,
	}})
	n.mustApply("id-stock", pair.Adopt{Epoch: 9, Primary: "alpha", Cause: "both agents reported"})
	n.mustApply("id-stock", pair.Share{Settings: []pair.Setting{{Name: "work_mem", Value: "1MB"}}, By: "ann"})

	n.createReadyPair("id-depot", "depot")
	placed := member("alpha")
	placed.Place = "rack=4,site=north"
	n.mustApply("id-depot", pair.Announce{Member: placed})
	policy := pair.DefaultPolicy()
	policy.Targets = pair.Targets{RTO: time.Minute, RPO: 10 * time.Second}
	n.mustApply("id-depot", pair.SetPolicy{Policy: policy, By: "ann"})
	n.mustApply("id-depot", pair.StartProcedure{Procedure: pair.Procedure{
		ID: "p5", Kind: pair.KindForced, Step: pair.StepWithhold, Epoch: 1, Target: "beta", Timeout: time.Minute,
		AcceptLoss: true, HostOff: "alpha", By: "ann", Reason: "fire", Started: 1_700_002_000_000,
	}})
	n.mustApply("id-depot", pair.Promote{To: "beta", Procedure: "p5", Forced: true, Cause: "alpha is off",
		Impact: &pair.Impact{Outage: 62 * time.Second, OutageMore: true, Loss: 30 * time.Second, LossMore: true, Log: 4711}})
	n.mustApply("id-depot", pair.EndProcedure{ID: "p5", Done: true, Detail: "beta serves epoch 2"})
}

// writeCampaigns appends the campaign entries of format level 4.
func (n *node) writeCampaigns() {
	n.applyEntry(EncodeRaise(4))
	n.applyEntry(EncodeStartCampaign(campaign.Campaign{
		ID: "drain-1", Kind: campaign.Drain, Hosts: []pair.HostID{"alpha", "delta"}, Place: "site=north", AtOnce: 4,
		By: "ann", Reason: "new kernel", Started: 1_700_003_000_000, Steps: []campaign.Step{
			{Pair: "id-shop", Host: "alpha", State: campaign.Waiting}, {Pair: "id-stock", Host: "alpha", State: campaign.Waiting},
		},
	}))
	n.mustApply("id-shop", pair.EndProcedure{ID: "p4", Reason: pair.ReasonTimedOut, Detail: "beta did not start anew"})
	n.mustApply("id-shop", pair.StartProcedure{Procedure: pair.Procedure{
		ID: "p6", Kind: pair.KindSwitchover, Step: pair.StepRelease, Epoch: 1, Target: "beta", Timeout: time.Minute,
		Campaign: "drain-1", By: "ann", Reason: "new kernel", Started: 1_700_003_000_000,
	}})
	n.mustApply("id-shop", pair.Promote{To: "beta", Procedure: "p6", Cause: "alpha stopped and released epoch 1"})
	n.mustApply("id-shop", pair.EndProcedure{ID: "p6", Done: true, Detail: "beta serves epoch 2"})
	n.applyEntry(EncodeEndCampaign("drain-1", campaign.Outcome{Reason: campaign.ReasonNotReady, Detail: "1 pair is not ready",
		Ended: 1_700_003_100_000}, []campaign.Step{{Pair: "id-stock", Host: "alpha", State: campaign.Left,
		Reason: pair.ReasonMirrorSilent, Detail: "beta was never heard"}}))
	n.applyEntry(EncodeStartCampaign(campaign.Campaign{
		ID: "run-1", Kind: campaign.Run, Program: "upgrade", AtOnce: 1, By: "ann", Started: 1_700_004_000_000,
		Steps: []campaign.Step{{Host: "alpha", State: campaign.Waiting}, {Host: "beta", State: campaign.Waiting}},
	}))
	n.applyEntry(EncodeStepCampaign("run-1", campaign.Step{Host: "alpha", State: campaign.Begun}))
}

// wantPanic calls f, which must panic with all of these words.
func wantPanic(t *testing.T, f func(), words ...string) {
	t.Helper()
	defer func() {
		t.Helper()
		panicValue := fmt.Sprint(recover())
		for _, word := range words {
			if !bytes.Contains([]byte(panicValue), []byte(word)) {
				t.Errorf("panic %q does not contain %q", panicValue, word)
			}
		}
	}()
	f()
}

// writeMaintenance writes a withdrawn reclone, an upgrade check, and an upgrade that is being rolled back.
func (n *node) writeMaintenance() {
	n.createReadyPair("id-stock15", "stock15")
	start := func(id string, kind pair.ProcedureKind, step pair.ProcedureStep, u pair.UpgradeOptions) pair.Body {
		return pair.StartProcedure{Procedure: pair.Procedure{ID: id, Kind: kind, Step: step, Epoch: 1, Target: "beta", Upgrade: u}}
	}
	for _, body := range []pair.Body{
		start("m1", pair.KindReclone, pair.StepClone, pair.UpgradeOptions{}), pair.EndProcedure{ID: "m1"},
		start("m2", pair.KindUpgrade, pair.StepCheck, pair.UpgradeOptions{Version: 17, CheckOnly: true}),
		pair.EndProcedure{ID: "m2", Done: true},
		start("m3", pair.KindUpgrade, pair.StepCheck, pair.UpgradeOptions{Version: 17, Hold: true}),
		pair.StepProcedure{ID: "m3", Step: pair.StepConvert}, pair.StepProcedure{ID: "m3", Step: pair.StepConfirm},
		pair.StepProcedure{ID: "m3", Step: pair.StepOpen},
		pair.StepProcedure{ID: "m3", Step: pair.StepRollback, Cause: "alpha: disk full"},
	} {
		n.mustApply("id-stock15", body)
	}
}
