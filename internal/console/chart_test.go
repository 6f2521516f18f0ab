package console_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	"github.com/witnessd/witnessd/internal/console"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestLagOfALostMirror(t *testing.T) {
	lostMirror := func(p *witnessv1.Pair) {
		nodetest.Exposed(p)
		nodetest.Silent("db2", time.Minute)(p)
		p.Hosts[0].Report.Engine.MirrorAttached, p.Hosts[0].Report.Engine.MirrorFlushed = false, 0
	}
	withBrowser(t, console.Options{}, []*witnessv1.Pair{nodetest.Pair("till", lostMirror)}, func(b *browser) {
		b.Say("ListSamples", &witnessv1.ListSamplesResponse{})
		b.expectPage("/pairs/till", "flush <strong>12.0 MB", "<strong>lag 12.0 MB")
		b.expectPage("/pairs", `"lag">12.0 MB`)
		for _, makeUnknown := range []func(*witnessv1.Pair){
			nodetest.Silent("db1", time.Minute), func(p *witnessv1.Pair) { p.Copies[0].Unreplicated = 0 },
		} {
			b.update(nodetest.Pair("till", lostMirror, makeUnknown))
			b.expectAbsent("/pairs/till", "flush <strong>", "<strong>lag ")
		}
	})
}
