package campaign_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
)

// TestCommitReleaseEndsWhenTheClockIsSetBack: a wrong clock must not keep pairs exposed for days.
func TestCommitReleaseEndsWhenTheClockIsSetBack(t *testing.T) {
	const ended = 1_800_000_000_000
	c := campaign.Campaign{Kind: campaign.Drain, Outcome: &campaign.Outcome{Done: true, Ended: ended}}
	for offset, want := range map[time.Duration]bool{
		-24 * time.Hour: false, -time.Minute: true, 59 * time.Minute: true, time.Hour: false,
	} {
		if got := c.ReleasesCommits(ended + offset.Milliseconds()); got != want {
			t.Errorf("%v after the drain: commits released is %t, want %t", offset, got, want)
		}
	}
}
