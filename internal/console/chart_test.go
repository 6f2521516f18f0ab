package console_test

import (
	"regexp"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/console"
	"github.com/witnessd/witnessd/internal/console/samples"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestLagOfALostMirror(t *testing.T) {
	lostMirror := func(p *witnessv1.Pair) {
		nodetest.Exposed(p)
		nodetest.Silent("db2", time.Minute)(p)
		p.Hosts[0].Report.Engine.MirrorAttached, p.Hosts[0].Report.Engine.MirrorFlushed = false, 0
	}
	withBrowser(t, console.Options{}, []*witnessv1.Pair{nodetest.Pair("till", lostMirror)}, func(b *browser) {
		b.Say("ListSamples", &witnessv1.ListSamplesResponse{})
		b.expectPage("/pairs/till", "flush <strong>12.0 MB", "<strong>lag at least 12.0 MB")
		b.expectPage("/pairs", `"lag">detached, at least 12.0 MB`)
		for _, makeUnknown := range []func(*witnessv1.Pair){
			nodetest.Silent("db1", time.Minute), func(p *witnessv1.Pair) { p.Copies[0].Unreplicated = 0 },
		} {
			b.update(nodetest.Pair("till", lostMirror, makeUnknown))
			b.expectAbsent("/pairs/till", "flush <strong>", "<strong>lag ")
		}
	})
}

// TestHistoryOfAShortFailover: one sample caught the failover, and the next a slow commit.
func TestHistoryOfAShortFailover(t *testing.T) {
	p := nodetest.Pair("till")
	p.Hosts[0].Report.Engine.CommitWait = durationpb.New(900 * time.Microsecond)
	history := &witnessv1.ListSamplesResponse{}
	for ago := 220 * time.Second; ago > 0; ago -= samples.Interval {
		history.Rounds = append(history.Rounds,
			&witnessv1.SampleRound{At: nodetest.Ago(ago),
				Pairs: []*witnessv1.PairSample{samples.Measure(nodetest.Served(p))}})
	}
	history.Rounds[10].Pairs[0].Health = witnessv1.PairHealth_PAIR_HEALTH_DOWN
	history.Rounds[11].Pairs[0].CommitWaitSeconds = new(float32(2))
	withBrowser(t, console.Options{}, nil, func(b *browser) {
		b.Say("ListSamples", history)
		b.Set(p, &witnessv1.Event{Pair: p.GetId(), Kind: "PROCEDURE_DONE", Request: `{"outage_ms":340}`,
			At: nodetest.Ago(2*time.Minute - 240*time.Millisecond)})
		page := b.expectPage("/pairs/till", "State: healthy from 11:56:20 UTC; down for 0.3s, 11:57:59 UTC;",
			`x="9.990" width="0.034"`, "</i>healthy</li>", "</i>down</li>", "<span>≥ 4ms</span>", "peak 2.0s")
		var ticks []string
		for _, m := range regexp.MustCompile(`>([\d:]+)</text>`).FindAllStringSubmatch(page, 3) {
			ticks = append(ticks, m[1])
		}
		if !slices.Equal(ticks, []string{"11:57", "11:58", "11:59"}) {
			t.Errorf("the axis has %v", ticks)
		}

		slow := nodetest.Pair("till")
		slow.Hosts[0].Report.Engine.CommitWait = durationpb.New(3 * time.Second)
		b.update(slow)
		b.expectPage("/pairs/till", "<span>3.0s</span>") // the present is never clipped
	})
}
