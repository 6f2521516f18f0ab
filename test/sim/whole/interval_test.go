package whole

import (
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// TestLongReportInterval runs real agents and nodes at an interval that outlasts the witness's lease.
func TestLongReportInterval(t *testing.T) {
	need.Time(t)
	testScenario(t, func(p *scenarioRun) {
		const absentPairs = 1400
		admin := p.admin(p.waitForLeader().id)
		for i := range absentPairs {
			primary := fmt.Sprint("x", i)
			if _, err := admin.CreatePair(p.t.Context(), &witnessv1.CreatePairRequest{
				Name: primary, Primary: primary, Members: []*witnessv1.Member{{Host: primary}, {Host: fmt.Sprint("y", i)}},
			}); err != nil {
				p.t.Fatal(err)
			}
		}
		interval := timing.ReportInterval(2*absentPairs + 2)
		time.Sleep(time.Minute) // until the agents have probed the third node
		from := p.now()
		time.Sleep(5 * interval)
		for _, h := range p.hosts {
			if reports := len(h.tap.reportsSince(from)); reports < 5 || reports > 8 {
				p.t.Errorf("%s sent %d reports in five intervals", h.name, reports)
			}
		}
		p.waitForLeader().losePower()
		time.Sleep(2 * interval)
		p.checkUnaffected(normalGap)

		p.waitUntil("the witness's lease has expired", 2*interval, func() bool {
			return len(p.a.tap.reportsSince(p.now()-leaseDuration)) == 0
		})
		from = p.now()
		p.db(p.a).crash()
		time.Sleep(leaseDuration)
		if gap, r := p.sales.longestGap(from, p.now()), p.localRecord(p.waitForLeader(), "sales"); gap > promotionDelay ||
			r.GetPrimary() != "b" {
			p.t.Errorf("after a crash %s is primary, and clients waited %v", r.GetPrimary(), gap)
		}
	})
}
