package pair_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/witnessd/pair"
)

var (
	filledTable = protocol.LocalData{Tables: []string{"shop.public.cart"}}
	unreadSlot  = protocol.LocalData{Slots: []string{"hourly"}}
)

func withLocalData(d protocol.LocalData) func(*pair.Report) {
	return func(r *pair.Report) { r.LocalData, r.Engine.Run, r.CanUpgrade = &d, "1", true }
}

// leaderWithLocalData leads an armed pair whose primary's periodic look has found d.
func leaderWithLocalData(t *testing.T, d protocol.LocalData) *leader {
	t.Helper()
	l := armedLeader(t)
	l.requestLease("a")
	l.sendReport("a", withLocalData(d))
	l.sendReport("b", withLocalData(protocol.LocalData{}))
	return l
}

func (l *leader) orderedCheck() pair.LocalDataCheck {
	return l.confirmHeartbeat(l.r.Primary, l.now).LocalDataCheck
}

// answerCheck reports d as the result of the look that the primary was asked for.
func (l *leader) answerCheck(d protocol.LocalData, changes ...func(*pair.Report)) {
	l.t.Helper()
	if d.Check = l.orderedCheck().ID; d.Check == "" {
		l.t.Fatalf("the primary was not asked to look; procedure %+v, drill %+v", l.r.Procedure, l.r.Drill)
	}
	l.sendReport(l.r.Primary, append(changes, withLocalData(d))...)
}

func plannedRequests(accept bool) map[string]pair.AdminRequest {
	return map[string]pair.AdminRequest{
		"switchover": pair.SwitchoverRequest{AcceptWarnings: true, AcceptDiscard: accept},
		"restart":    pair.RestartRequest{AcceptDiscard: accept},
		"drill":      pair.DrillRequest{Degree: pair.DegreeSwitchover, AcceptDiscard: accept},
		"plug":       pair.DrillRequest{Degree: pair.DegreePlug, AcceptDiscard: accept},
		"in place":   pair.RestartRequest{Interrupt: true, AcceptDiscard: accept},
		"upgrade":    pair.UpgradeRequest{UpgradeOptions: pair.UpgradeOptions{Version: 17}, AcceptDiscard: accept},
	}
}

func TestKnownLocalDataRefusesPlannedWork(t *testing.T) {
	for name, req := range plannedRequests(false) {
		t.Run(name, func(t *testing.T) {
			bad := leaderWithLocalData(t, filledTable).submitRequest(req)
			wantRefusal(t, bad, pair.ReasonWouldDiscard)
			if !strings.Contains(bad.Detail, "shop.public.cart") || !strings.Contains(bad.Do, "--accept-discard") {
				t.Errorf("refusal %+v names no table or no flag", bad)
			}
			want := pair.ReasonWouldDiscard
			if name == "in place" || name == "upgrade" {
				want = pair.ReasonNone
			}
			wantRefusal(t, leaderWithLocalData(t, unreadSlot).submitRequest(req), want)

			l := leaderWithLocalData(t, filledTable)
			l.mustSubmit(plannedRequests(true)[name])
			if check := l.orderedCheck(); check.ID != "" {
				t.Errorf("check %+v although the loss was accepted", check)
			}
		})
	}
}

func TestWhatIsNotKnownLeavesItToTheNewLook(t *testing.T) {
	for name, d := range map[string]protocol.LocalData{
		"nothing found":  {},
		"failed look":    {Err: "timeout"},
		"earlier policy": {Tables: filledTable.Tables, DisposableTables: "shop.public.other"},
	} {
		t.Run(name, func(t *testing.T) {
			l := leaderWithLocalData(t, d)
			l.mustSubmit(pair.SwitchoverRequest{})
			l.sendReport("a", withLocalData(d))
			l.answerCheck(protocol.LocalData{})
			l.completeSwitchover()
			l.wantEpoch("b", 2)
		})
	}
}

func TestNewLookEndsTheOperation(t *testing.T) {
	for _, kind := range []string{"switchover", "in place", "upgrade"} {
		for text, d := range map[string]protocol.LocalData{"shop.public.cart": filledTable, "timeout": {Err: "timeout"}} {
			t.Run(kind+"/"+text, func(t *testing.T) {
				l := leaderWithLocalData(t, protocol.LocalData{})
				l.mustSubmit(plannedRequests(false)[kind])
				if check := l.orderedCheck(); check.KeepsSlots != (kind != "switchover") {
					t.Errorf("check %+v", check)
				}
				l.answerCheck(d)
				l.wantEnded(false, pair.ReasonWouldDiscard)
				if !strings.Contains(l.r.Last.Detail, text) {
					t.Errorf("the outcome %q lacks %q", l.r.Last.Detail, text)
				}
			})
		}
	}
}

func TestRestartInPlaceNamesTheAcceptedLoss(t *testing.T) {
	l := leaderWithLocalData(t, filledTable)
	l.mustSubmit(pair.RestartRequest{Interrupt: true, AcceptDiscard: true})
	l.sendReport("a", withLocalData(protocol.LocalData{}), func(r *pair.Report) { r.Engine.Run, r.Serving = "2", true })
	l.wantEnded(true, pair.ReasonNone)
	if !strings.HasSuffix(l.r.Last.Detail, "any unlogged tables were emptied") {
		t.Errorf("the outcome is %q", l.r.Last.Detail)
	}
}

func TestRollingRestartLooksBeforeItsSwitchover(t *testing.T) {
	l := leaderWithLocalData(t, protocol.LocalData{})
	l.mustSubmit(pair.RestartRequest{})
	l.sendReport("b", func(r *pair.Report) { r.Engine.Run = "2" })
	l.answerCheck(unreadSlot)
	l.wantEnded(false, pair.ReasonWouldDiscard)
}

func TestUpgradeIsNotConvertedBeforeTheNewLook(t *testing.T) {
	exposed := func(r *pair.Report) { r.MirrorOptional = true }
	l := leaderRunning(t, pair.KindUpgrade, pair.StepExpose, "a")
	l.r.Right = pair.RightSole
	l.sendReport("a", exposed, withLocalData(protocol.LocalData{}))
	if step := l.r.Procedure.Step; step != pair.StepExpose {
		t.Fatalf("step %v before the look", step)
	}
	l.answerCheck(protocol.LocalData{}, exposed)
	if step := l.r.Procedure.Step; step != pair.StepConvert {
		t.Errorf("step %v after the look", step)
	}
}

func TestPlugIsNotPulledBeforeTheNewLook(t *testing.T) {
	for want, d := range map[pair.DrillStep]protocol.LocalData{pair.DrillAway: {}, pair.DrillCount: filledTable} {
		l := leaderWithLocalData(t, protocol.LocalData{})
		l.mustSubmit(pair.DrillRequest{Degree: pair.DegreePlug})
		l.sendReport("b", writerStarted(l))
		l.wantDrill(pair.DrillWriter)
		l.answerCheck(d)
		l.wantDrill(want)
	}
}

func TestShutdownAndSickDiskDoNotWaitForLocalData(t *testing.T) {
	l := leaderWithLocalData(t, filledTable)
	l.sendReport("a", withLocalData(filledTable), func(r *pair.Report) { r.ShuttingDown, r.AskSwitchover = true, true })
	if l.r.Procedure == nil || l.orderedCheck().ID != "" {
		t.Errorf("shutdown: procedure %+v, check %+v", l.r.Procedure, l.orderedCheck())
	}

	l = leaderWithLocalData(t, filledTable)
	l.sendReport("a", withLocalData(filledTable), func(r *pair.Report) {
		r.Engine.Primary, r.Health.Disk = true, hosthealth.DiskSlow
	})
	l.mustSubmit(pair.SwitchoverRequest{LeavesSick: true})
	if check := l.orderedCheck(); check.ID != "" {
		t.Errorf("sick disk: check %+v", check)
	}
}

// TestWarningsStandInForLocalData covers an agent that does not look, and a failover slot that the mirror lacks.
func TestWarningsStandInForLocalData(t *testing.T) {
	for name, c := range map[string]struct {
		host   pair.HostID
		change func(*pair.Report)
		want   pair.Reason
	}{
		"older agent's table": {"a", func(r *pair.Report) { r.Engine.TablesLeft = "cart" }, pair.ReasonWouldDiscard},
		"older agent's slot":  {"a", func(r *pair.Report) { r.Engine.SlotsLeft = "hourly" }, pair.ReasonWouldDiscard},
		"slot without a copy": {"b", func(r *pair.Report) { r.Engine.SlotsMissing = "cdc" }, pair.ReasonWouldDiscard},
		"empty table": {
			"a", func(r *pair.Report) { r.Engine.TablesLeft, r.LocalData = "cart", &protocol.LocalData{} }, pair.ReasonNone,
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := armedLeader(t)
			l.sendReport(c.host, c.change)
			wantRefusal(t, pair.CheckRequest(l.r, l.w, pair.SwitchoverRequest{}, l.now), c.want)
			l.mustSubmit(pair.SwitchoverRequest{AcceptDiscard: true})
		})
	}
}

const unreported = "any unlogged tables or logical slots that a had not yet reported were discarded"

// TestOnlyANewLookProvesThatNothingWasDiscarded: the periodic look is seconds old.
func TestOnlyANewLookProvesThatNothingWasDiscarded(t *testing.T) {
	for name, c := range map[string]struct {
		start func(l *leader)
		want  string
	}{
		"checked": {func(l *leader) {
			l.mustSubmit(pair.SwitchoverRequest{})
			l.answerCheck(protocol.LocalData{})
		}, ""},
		"checked, with an empty table": {func(l *leader) {
			l.mustSubmit(pair.SwitchoverRequest{})
			l.answerCheck(protocol.LocalData{HasUnlogged: true})
		}, "any unlogged tables were emptied"},
		"the host shuts down": {func(l *leader) {
			l.sendReport("a", withLocalData(protocol.LocalData{}), func(r *pair.Report) {
				r.ShuttingDown, r.AskSwitchover = true, true
			})
		}, unreported},
		"the host hands over without a switchover": {func(*leader) {}, unreported},
	} {
		t.Run(name, func(t *testing.T) {
			l := leaderWithLocalData(t, protocol.LocalData{})
			c.start(l)
			l.sendReport("a", withLocalData(protocol.LocalData{}), withRelease(true)) // The order to look has ended.
			l.sendReport("b", partnerReleased(true))
			l.wantEpoch("b", 2)
			if got := l.r.Cost.Discarded; got != c.want {
				t.Errorf("discarded %q, want %q", got, c.want)
			}
		})
	}
}

func TestHandoverWithoutSwitchoverNamesUnloggedTables(t *testing.T) {
	l := leaderWithLocalData(t, protocol.LocalData{})
	warn := func(r *pair.Report) { r.Engine.Durability.Add("unlogged_tables", false, "") }
	l.sendReport("a", withLocalData(filledTable), warn)
	l.sendReport("a", withLocalData(filledTable), warn, withRelease(true))
	l.sendReport("b", partnerReleased(true))
	l.wantEpoch("b", 2)
	if c := l.r.Cost; !c.OnlyUnlogged || !strings.Contains(c.Discarded, "shop.public.cart") {
		t.Errorf("cost %+v", c)
	}
}

func TestOlderAgentProvesNothingAboutDiscards(t *testing.T) {
	for engine, want := range map[string]string{"postgres": unreported, "mariadb": ""} {
		l := armedLeader(t)
		l.requestLease("a")
		l.mustSubmit(pair.SwitchoverRequest{})
		for i := range l.r.Members {
			l.r.Members[i].Engine = engine
		}
		asEngine := func(r *pair.Report) { r.Member.Engine = engine }
		l.sendReport("a", withRelease(true), asEngine)
		l.sendReport("b", partnerReleased(true), asEngine)
		l.wantEpoch("b", 2)
		if got := l.r.Cost.Discarded; got != want {
			t.Errorf("%s: discarded %q, want %q", engine, got, want)
		}
	}
}

func TestSwitchoverRecordsWhatItDiscarded(t *testing.T) {
	warns := func(codes ...string) func(*pair.Report) {
		return func(r *pair.Report) {
			for _, code := range codes {
				r.Engine.Durability.Add(code, false, "")
			}
		}
	}
	const emptied, unknown = "lost no logged commit; any unlogged tables were emptied", "lost an unknown number of commits"
	for name, c := range map[string]struct {
		found    protocol.LocalData
		warnings []string
		want     string
	}{
		"nothing yet": {want: "lost no logged commit; " + unreported},
		"slot": {found: unreadSlot,
			want: "lost no logged commit; logical slots were discarded with their unread changes (hourly)"},
		"rows": {filledTable, []string{"unlogged_tables"},
			"lost no logged commit; unlogged tables were emptied (last seen with rows: shop.public.cart)"},
		"empty table before its warning": {found: protocol.LocalData{HasUnlogged: true}, want: emptied},
		"only a warning":                 {warnings: []string{"unlogged_tables"}, want: emptied},
		"failed look": {found: protocol.LocalData{Err: "timeout"},
			want: emptied + "; a could not check for logical slots"},
		"another warning after": {warnings: []string{"unlogged_tables", "binlog_suspect"},
			want: unknown + "; " + unreported},
		"another warning before": {protocol.LocalData{HasUnlogged: true}, []string{"binlog_suspect", "unlogged_tables"},
			unknown + "; any unlogged tables were emptied"},
	} {
		t.Run(name, func(t *testing.T) {
			l := leaderWithLocalData(t, c.found)
			l.sendReport("a", withLocalData(c.found), warns(c.warnings...))
			l.mustSubmit(pair.SwitchoverRequest{AcceptDiscard: true})
			l.sendReport("a", withLocalData(c.found), withRelease(true), func(r *pair.Report) { r.Engine.Stopped = true })
			l.sendReport("b", partnerReleased(true))
			l.wantEpoch("b", 2)
			for restarted, want := range map[bool]string{false: c.want, true: unknown} {
				end := pair.EndProcedure{ID: l.r.Procedure.ID, Done: true, LossUnknown: restarted}
				r, _, err := l.r.Apply(pair.Command{Pair: l.r.ID, Revision: l.r.Revision, Term: 1, Body: end}, 1)
				if err != nil {
					t.Fatal(err)
				}
				got := r.Last.Detail
				if !strings.Contains(got, want) || (!restarted && !strings.HasSuffix(got, want)) {
					t.Errorf("restarted %t: %q, want %q", restarted, got, want)
				}
			}
		})
	}
}
