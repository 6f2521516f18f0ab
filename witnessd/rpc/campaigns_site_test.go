package rpc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

const (
	switchOrder   = `kind: CAMPAIGN_KIND_SITE_SWITCH `
	failoverOrder = `kind: CAMPAIGN_KIND_SITE_FAILOVER where: "site=north" to: "site=south" `
)

func parseOrder(text string) *witnessv1.CampaignOrder {
	order := &witnessv1.CampaignOrder{}
	return must(order, prototext.Unmarshal([]byte(text), order))
}

// seedLostSite adds a pair in the north, of whose hosts only a lagging replica in the south reports.
func (c *quickTerm) seedLostSite(t *testing.T) {
	t.Helper()
	c.ledger.Apply(c.ledger.AppliedIndex()+1, 1, ledger.EncodeRaise(ledger.Level))
	at := func(host pair.HostID, site pair.Place) pair.Member {
		return pair.Member{Host: host, Instance: "main", Engine: "postgres", ServiceAddress: "db:1", Place: "site=" + site}
	}
	var last ledger.Result
	for _, body := range []pair.Body{
		pair.Create{Name: "shop", Primary: "db1", Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(),
			Members: [2]pair.Member{at("db1", "north"), at("db2", "north")}},
		pair.Announce{Member: at("db1", "north")}, pair.Announce{Member: at("db2", "north")}, pair.Begin{},
		pair.SetReplica{Replica: pair.Replica{Member: at("db3", "south")}},
		pair.SetReplica{Replica: pair.Replica{Member: at("db4", "west")}},
	} {
		if last = c.applyCommand("id-shop", body); last.Refusal != nil {
			t.Fatal(last.Refusal)
		}
	}
	r := last.Record
	c.watches[r.ID], _ = pair.Step(r, pair.NewWatch(r, 1, quickNow), &pair.ReportReceived{Receipt: quickNow,
		Report: pair.Report{
			Host: "db3", Sequence: 1, Epoch: 1, Followed: 1, PrimaryPosition: 900,
			Engine: pair.Engine{Promotable: true, Position: 600},
			Lag:    protocol.ReplicaLag{Contact: time.Second, Missing: 3 * time.Second},
		}}, quickNow)
}

func TestSiteOrders(t *testing.T) {
	b := newBench(t)
	admin := witnessv1.NewAdminServiceClient(b.conn)
	b.term.seedLostSite(t)
	for order, want := range map[string]string{
		switchOrder + `where: "site=north" to: "site=south"`:           "site switch of site=north to site=south",
		switchOrder + `pairs: "shop" to: "host=db3"`:                   "site switch of 1 pair to db3",
		switchOrder + `pairs: "shop"`:                                  "the target is missing",
		switchOrder + `pairs: "shop" to: "site=suoth"`:                 "matches site=suoth",
		switchOrder + `pairs: "sales" to: "host=db3"`:                  "no host of pair sales",
		switchOrder + `pairs: "shop" where: "host=db1" to: "host=db3"`: "both pairs and hosts",
		switchOrder + `where: "host=db1" to: "site=north"`:             "the target includes db1",
		failoverOrder + `site_off: "north"`:                            "may lack acknowledged commits",
		failoverOrder + `accept_loss: true`:                            "may still be serving",
		failoverOrder + `accept_loss: true site_off: "south"`:          "includes db3, which --site-off",
		failoverOrder + `accept_loss: true site_off: "west"`:           "is not in site=west",
		failoverOrder + `accept_loss: true site_off: "nroth"`:          "matches site=nroth",
		failoverOrder + `accept_loss: true site_off: "north"`:          "site-failover-",
		failoverOrder + `accept_loss: true site_off: "site=north"`:     "site-failover-",
		`kind: CAMPAIGN_KIND_DRAIN where: "host=db3"`:                  "drain of db3",
	} {
		a, err := admin.StartCampaign(t.Context(), &witnessv1.StartCampaignRequest{Order: parseOrder(order), By: "ann"})
		if got := fmt.Sprint(a.GetCampaign().GetId(), a.GetCampaign().GetTitle(), err); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", order, got, want)
		}
	}
}

func TestSiteFailoverDryRunStatesTheLoss(t *testing.T) {
	b := newBench(t)
	admin := witnessv1.NewAdminServiceClient(b.conn)
	request := &witnessv1.ExplainCampaignRequest{Order: parseOrder(failoverOrder)}
	b.term.seedLostSite(t)
	step := must(admin.ExplainCampaign(t.Context(), request)).GetCampaign().GetSteps()[0]
	if loss := step.GetLoss(); step.GetHost() != "db3" || step.GetReason() != "" || loss.GetLog() != 300 ||
		loss.GetTime().AsDuration() != 2*time.Second || loss.GetEngine() != "postgres" {
		t.Errorf("the step is %v", step)
	}
}

func TestSiteFailoverNeedsAnAdmin(t *testing.T) {
	h := newTLSServer(t)
	for _, role := range []identity.Role{identity.Operator, identity.Admin} {
		who := identity.Identity{Kind: identity.User, Role: role, Name: "ann"}
		keeper := identitytest.Open(t, h.Files(who, time.Hour), identity.User)
		admin := witnessv1.NewAdminServiceClient(h.dial(keeper.Dialer(identity.Only(identity.Node))))
		for _, order := range []string{switchOrder, failoverOrder + `accept_loss: true site_off: "north"`} {
			want := apierr.ReasonBadRequest // the next check, which an empty ledger fails
			if role == identity.Operator && order != switchOrder {
				want = apierr.ReasonPermissionDenied
			}
			_, err := admin.StartCampaign(t.Context(), &witnessv1.StartCampaignRequest{Order: parseOrder(order)})
			if apierr.ReasonOf(err) != want {
				t.Errorf("%s, %s: %v", role, order, err)
			}
		}
	}
}
