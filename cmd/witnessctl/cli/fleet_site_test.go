package cli

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func parseText[M proto.Message](t *testing.T, m M, text string) M {
	t.Helper()
	if err := prototext.Unmarshal([]byte(text), m); err != nil {
		t.Fatal(err)
	}
	return m
}

// playCampaign has the witness start a campaign and report its stages. All are in protobuf's text format.
func playCampaign(t *testing.T, c *harness, head string, stages ...string) {
	t.Helper()
	c.Say("StartCampaign", parseText(t, &witnessv1.StartCampaignResponse{}, `campaign {id: "k3x" `+head+`}`))
	var updates []proto.Message
	for _, stage := range stages {
		updates = append(updates, parseText(t, &witnessv1.WatchCampaignResponse{}, `campaign {id: "k3x" `+head+stage+`}`))
	}
	c.Say("WatchCampaign", updates...)
}

func wantOrder(t *testing.T, c *harness, want string) {
	t.Helper()
	got := c.lastRequest("StartCampaign").(*witnessv1.StartCampaignRequest).GetOrder()
	if !proto.Equal(got, parseText(t, &witnessv1.CampaignOrder{}, want)) {
		t.Errorf("ordered %v, want %s", got, want)
	}
}

func TestFleetSwitchover(t *testing.T) {
	const kind, step = `kind: CAMPAIGN_KIND_SITE_SWITCH `, `steps {pair: "sales" host: "db3" state: CAMPAIGN_STATE_`
	withHarness(t, func(c *harness) {
		c.expect("fleet switchover site=north", exitUsage, "--to site=south")
		c.expect("fleet switchover --to db3", exitUsage, "--pair")
		c.expect("fleet switchover db1 --pair sales --to db3", exitUsage, "either")
		playCampaign(t, c, kind+`title: "site switch of site=north to site=south" `,
			step+`BEGUN detail: "primary db1, mirror db3 in another site"}`,
			step+`BEGUN detail: "primary db3, mirror db1 in another site"}`,
			step+`DONE detail: "primary db3, mirror db4"} outcome {done: true detail: "switched: 1 of 1 pair"}`)
		c.expectGolden("fleet-switchover", "fleet switchover site=north --to site=south")
		wantOrder(t, c, kind+`where: "site=north" to: "site=south" at_once: 4`)
		playCampaign(t, c, kind, step+`LEFT detail: "primary db3, mirror db1" do: "repeat"} outcome {detail: "stuck"}`)
		c.expect("fleet switchover --pair sales --to db3", exitNotDone, "primary db3, mirror db1; repeat")
		wantOrder(t, c, kind+`pairs: "sales" to: "host=db3" at_once: 4`)
	})
}

func TestFleetFailover(t *testing.T) {
	const command, kind = "fleet failover site=north --to site=south ", `kind: CAMPAIGN_KIND_SITE_FAILOVER `
	const head = kind + `title: "site failover of site=north to site=south"
		steps {pair: "sales" host: "db3" state: CAMPAIGN_STATE_DONE loss {time {seconds: 2} log: 49152 engine: "postgres"}}
		steps {pair: "shop" host: "db4" state: CAMPAIGN_STATE_DONE loss {log: 7 engine: "mariadb"}}
		steps {pair: "stock" host: "db3" state: CAMPAIGN_STATE_DONE loss {engine: "postgres"}}`
	withHarness(t, func(c *harness) {
		c.expect(command+"--accept-loss", exitUsage, "--site-off")
		c.expect(command+"--site-off north", exitUsage, "--accept-loss")
		c.Say("ExplainCampaign", parseText(t, &witnessv1.ExplainCampaignResponse{}, `campaign {`+head+`}`))
		c.expectGolden("fleet-failover-dry-run", command+"--dry-run")
		playCampaign(t, c, head, `steps {pair: "till" state: CAMPAIGN_STATE_DONE detail: "it has already moved to db3"}
			outcome {done: true detail: "promoted: 3 pairs; largest loss: at least 2s of commits; already moved: 1 pair"}`)
		c.expectGolden("fleet-failover", command+"--accept-loss --site-off north")
		wantOrder(t, c, kind+`where: "site=north" to: "site=south" accept_loss: true site_off: "north"`)
	})
}

func TestMaintenanceOfReplicas(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{})
		c.Say("ListPairs", &witnessv1.ListPairsResponse{AsOf: nodetest.AsOf(),
			Pairs: []*witnessv1.Pair{nodetest.Pair("sales", nodetest.Replicas)}})
		c.expectGolden("host-list-replicas", "host list")

		playCampaign(t, c, `kind: CAMPAIGN_KIND_RESTART `, `outcome {done: true}
			steps {pair: "sales" host: "db3" replica: true state: CAMPAIGN_STATE_FAILED detail: "too slow"}`)
		c.expect("fleet restart sales", exitDone, "warning: replica db3 of sales did not restart: too slow")

		playCampaign(t, c, `kind: CAMPAIGN_KIND_DRAIN hosts: "db3" `, `outcome {done: true}`)
		c.Say("ListPredictions",
			parseText(t, &witnessv1.ListPredictionsResponse{}, `pairs {pair: "sales" fate: FATE_SERVES}`))
		c.expect("host drain db3", exitDone, "is safe", "readers")
		c.Say("ListPredictions",
			parseText(t, &witnessv1.ListPredictionsResponse{}, `pairs {pair: "sales" fate: FATE_DOWN}`))
		c.expect("host drain db3", exitNotDone, "do NOT reboot db3")
	})
}
