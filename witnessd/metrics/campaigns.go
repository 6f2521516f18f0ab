package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// campaignMetrics counts the campaigns and drills in this node's ledger. The number of series is fixed.
type campaignMetrics struct {
	ledger                   *ledger.Ledger
	campaigns, steps, drills *prometheus.Desc
}

func newCampaignMetrics(l *ledger.Ledger) campaignMetrics {
	return campaignMetrics{
		ledger: l,
		campaigns: prometheus.NewDesc("witnessd_campaigns",
			"Campaigns in this node's ledger, by state (scheduled, under_way, done, not_done). Old campaigns are pruned.",
			[]string{"state"}, nil),
		steps: prometheus.NewDesc("witnessd_campaign_steps",
			"Steps of running campaigns, by state (waiting, begun, done, failed).", []string{"state"}, nil),
		drills: prometheus.NewDesc("witnessd_drills", "Drills in progress.", nil, nil),
	}
}

// Describe implements prometheus.Collector.
func (m campaignMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- m.campaigns
	ch <- m.steps
	ch <- m.drills
}

// Collect implements prometheus.Collector.
func (m campaignMetrics) Collect(ch chan<- prometheus.Metric) {
	campaigns := map[string]int{"scheduled": 0, "under_way": 0, "done": 0, "not_done": 0}
	steps := map[string]int{}
	for s := campaign.Waiting; s <= campaign.Failed; s++ {
		steps[s.String()] = 0
	}
	for _, c := range m.ledger.Campaigns() {
		switch {
		case c.IsScheduled():
			campaigns["scheduled"]++
		case c.UnderWay():
			campaigns["under_way"]++
			for _, s := range c.Steps {
				steps[s.State.String()]++
			}
		case c.Outcome.Done:
			campaigns["done"]++
		default:
			campaigns["not_done"]++
		}
	}
	drills := 0
	for r := range m.ledger.All() {
		if r.Drill != nil {
			drills++
		}
	}
	for state, n := range campaigns {
		ch <- prometheus.MustNewConstMetric(m.campaigns, prometheus.GaugeValue, float64(n), state)
	}
	for state, n := range steps {
		ch <- prometheus.MustNewConstMetric(m.steps, prometheus.GaugeValue, float64(n), state)
	}
	ch <- prometheus.MustNewConstMetric(m.drills, prometheus.GaugeValue, float64(drills))
}
