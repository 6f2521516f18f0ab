package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/console"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestReplicaPages(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.Replicas, nodetest.SiteArmed, nodetest.Silent("db4", time.Minute))
	withBrowser(t, console.Options{}, []*witnessv1.Pair{p, failedOverPair()}, func(b *browser) {
		b.expectPage("/", "No outage, 1 host is unreachable", "replica db4: has not reported", `<span class="good">yes`)
		b.expectPage("/pairs/sales", `href="/hosts/db3"`, "site standby", "48.0 kB", "db5 would replace a lost mirror",
			"db3 would take over", "host=db1,db2,db3,db4,db5 ")
		for _, query := range []string{"rep1", "host%3Ddb3", "replica%3Ddb3"} {
			b.expectPage("/pairs?q="+query, "1 of 2 pairs", ">sales</a>", ">Replicas</th>")
		}
		if page := b.expectPage("/pairs?q=till"); strings.Contains(page, "Replicas") {
			t.Errorf("a list without replicas has their column:\n%s", page)
		}
		b.expectPage("/hosts/db3", ">sales</a>", "site=south", "0.4s ago")

		b.Kill("w1:7401")
		b.Kill("w2:7401")
		time.Sleep(4 * time.Second)
		page := b.expectPage("/pairs/sales", "site standby")
		if strings.Contains(page, "ready: ") || strings.Contains(page, "48.0 kB") {
			t.Errorf("old reports of replicas are shown as current:\n%s", page)
		}
	})
}

func TestWaitingCommitsAreDown(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.Replicas, nodetest.CommitsWait)
	withBrowser(t, console.Options{}, []*witnessv1.Pair{p}, func(b *browser) {
		for _, path := range []string{"/", "/pairs?q=is%3Ddown", "/hosts/db1", "/incidents"} {
			b.expectNoGreen(path, "(1 down)", "commits wait")
		}
		b.expectPage("/pairs/sales", "none: db1 is primary, but commits wait", "--strict=false")
	})
}

func TestIncidentOfPromotedReplica(t *testing.T) {
	for kind, rule := range map[string]string{"forced promotion": "<dd>an operator promoted", "site failover": "<dd>primary and mirror were unreachable"} {
		p := nodetest.Pair("sales", nodetest.Replicas)
		event := func(kind, host, procedure, cause string) *witnessv1.Event {
			return &witnessv1.Event{Kind: kind, Pair: p.GetId(), PairName: "sales", Host: host, Procedure: procedure,
				Cause: cause, At: nodetest.Ago(time.Minute)}
		}
		withBrowser(t, console.Options{}, nil, func(b *browser) {
			b.Set(p, event("PROMOTED", "db3", "p1", "replica db3 promoted"), event("PROCEDURE_DONE", "db3", "p1", kind+" to db3 done"))
			b.expectPage("/incidents", `/incidents/p1?pair=sales">`+kind)
			b.expectPage("/incidents/p1?pair=sales", rule, "none recorded here")
			b.Set(p, event("COMMITS_SAVED", "db1", "", "db1 saved 17 commits"), event("MIRROR_REPLACED", "db1", "", "exchange"),
				event("PROMOTED", "db1", "p2", "db1 promoted"), event("COMMITS_SAVED", "db3", "", "db3 saved 2 commits"))
			b.expectPage("/incidents/p1?pair=sales", "<dd><div>db1 saved 17 commits</div></dd>")
			b.expectPage("/pairs/sales", "<strong>db3</strong> since 2026-11-23 11:59:00 UTC, for 0.0s: exchange")
		})
	}
}

func TestOlderPrimaryPage(t *testing.T) {
	withBrowser(t, console.Options{}, []*witnessv1.Pair{nodetest.Pair("sales", nodetest.OlderPrimary)}, func(b *browser) {
		b.expectPage("/pairs/sales", "db1 is older than the pair", ">cannot write<", "may lose commits",
			"<code>witnessctl pair failover sales --to db1 --force --epoch 7 --accept-loss</code>")
	})
}
