package view_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func safeStep(kind protocol.AdviceKind, code protocol.AdviceCode, host string) *witnessv1.AdviceStep {
	return &witnessv1.AdviceStep{Kind: witnessv1.AdviceKind(kind), Code: string(code), Host: host, Lossless: true}
}

func lossyStep(code protocol.AdviceCode, host string) *witnessv1.AdviceStep {
	return &witnessv1.AdviceStep{Kind: witnessv1.AdviceKind_ADVICE_KIND_REQUEST, Code: string(code), Host: host}
}

func advised(steps ...*witnessv1.AdviceStep) func(*witnessv1.Pair) {
	return func(p *witnessv1.Pair) { p.Advice = &witnessv1.Advice{Steps: steps} }
}

// TestEveryStepIsWorded takes the codes from the source of package protocol, so that a new one cannot be forgotten.
func TestEveryStepIsWorded(t *testing.T) {
	source, err := os.ReadFile("../protocol/advice.go")
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for kind, group := range strings.Split(string(source), "// The steps of kind ")[1:] {
		for _, code := range regexp.MustCompile(`Code = "(\w+)"`).FindAllStringSubmatch(group, -1) {
			step := safeStep(protocol.AdviceKind(kind+1), protocol.AdviceCode(code[1]), "db2")
			step.Other, step.Instance = "db1", "main"
			p := withReplicas(nodetest.Exposed, nodetest.SiteArmed, advised(step))
			p.Copies[0].Promotable, p.Hosts[1].Report.Engine.NotPromotable = false, "it has rebooted"
			remedy := view.Diagnose(p, nil).Remedy()
			if strings.Contains(remedy, "upgrade witnessctl") || strings.HasPrefix(remedy, "wait, which") {
				t.Errorf("%s has no wording", code[1])
			}
			fmt.Fprintf(&b, "%s\n  %s\n", code[1], remedy)
		}
	}
	nodetest.Golden(t, "advice.txt", b.String())
}

func TestWordingOfSteps(t *testing.T) {
	off := lossyStep(protocol.AdvisePromote, "db2")
	off.HostsOff = []string{"db1"}
	behind := safeStep(protocol.AdviceFix, protocol.AdviseFixStart, "db1")
	behind.Other, behind.OtherHasMore = "db2", true
	restored := lossyStep(protocol.AdviseKeepOlderPrimary, "db1")
	doubtful := safeStep(protocol.AdviceWait, protocol.AdviseAwaitFailover, "db2")
	doubtful.Lossless = false
	for step, want := range map[*witnessv1.AdviceStep]string{
		off:      `^before you give up any data.*--dry-run; or MAY LOSE COMMITS: .*first switch off db1.*--accept-loss$`,
		behind:   `db2 reports more data, so accept no loss on db1`,
		restored: `^MAY LOSE COMMITS: keep the older data of db1, as after an intended restore`,
		doubtful: `^wait: db2 takes over automatically; the new primary may lack commits`,
		// A node of a later release, and a field that was forgotten.
		lossyStep("new_step", "db2"):                         `^MAY LOSE COMMITS: upgrade witnessctl.*\(new_step db2\)$`,
		lossyStep(protocol.AdviseResume, ""):                 `^MAY LOSE COMMITS: `,
		safeStep(protocol.AdviceBringBack, "new_one", "db2"): `^bring db2 back`,
	} {
		got := view.Diagnose(nodetest.ServedPair("sales", nodetest.Exposed, advised(step)), nil).Remedy()
		if !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%v: got %q, want %s", step, got, want)
		}
	}
}

func TestDelayedBestCopyIsNotToBePromoted(t *testing.T) {
	p := withReplicas(nodetest.Exposed, advised(safeStep(protocol.AdviceFix, protocol.AdviseFixBestCopy, "db3")))
	view.FindReplica(p, "db3").Replica.Delay = durationpb.New(time.Hour)
	if got := view.Diagnose(p, nil).Remedy(); !strings.HasPrefix(got, "back up the data of db3") {
		t.Error(got)
	}
}

func TestWarningWithoutCommandGetsNone(t *testing.T) {
	p := nodetest.ServedPair("sales", advised())
	p.Hosts[0].Report.Engine.Warning = "a rewind is impossible"
	p.Hosts[0].Report.Engine.Warnings = []*witnessv1.Warning{{
		Host: "db1", Severity: witnessv1.Severity_SEVERITY_WARNING, Text: "a rewind is impossible", Remedy: "restart it",
	}}
	if got := view.Diagnose(p, nil).Remedy(); got != "restart it" {
		t.Errorf("got %q, want only the warning's remedy", got)
	}
}

func TestKnownLossStepNamesItsHostOnce(t *testing.T) {
	for want, w := range map[string]*witnessv1.Warning{
		"to arm the pair again, fix that (run on db1)": {Command: "psql", CommandHost: "db1"},
		"to arm the pair again, remove it (on db1)":    {Remedy: "remove it"},
	} {
		p := nodetest.ServedPair("sales", nodetest.Exposed,
			advised(safeStep(protocol.AdviceFix, protocol.AdviseFixKnownLoss, "db1")))
		w.Code, w.Host, w.Severity = "binlog_filter", "db1", witnessv1.Severity_SEVERITY_CRITICAL
		p.Hosts[0].Report.Engine.Warnings = []*witnessv1.Warning{w}
		if got := view.Diagnose(p, nil).Remedy(); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
