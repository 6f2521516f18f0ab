package view_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestStatusShowsBackupsAndCAExpiry(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	in := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(now.Add(d)) }
	hourly := durationpb.New(time.Hour)
	type backup = witnessv1.BackupStatus
	ca := func(renewBy time.Duration) *witnessv1.CAExpiry {
		return &witnessv1.CAExpiry{Subject: "site", Root: true, File: "/ca.crt", Expires: in(time.Hour), RenewBy: in(renewBy)}
	}
	for name, c := range map[string]struct {
		node      *witnessv1.NodeStatus
		want, not string
	}{
		"older release": {&witnessv1.NodeStatus{}, "", "backup"},
		"off":           {&witnessv1.NodeStatus{Backup: &backup{}}, "backups are turned off", "ago"},
		"none":          {&witnessv1.NodeStatus{Backup: &backup{Interval: hourly}}, "no backup yet", "ago"},
		"recent": {&witnessv1.NodeStatus{Backup: &backup{Interval: hourly, Last: in(-time.Minute), Dir: "/b"}},
			"ago, on n1 in /b", "OVERDUE"},
		"old":        {&witnessv1.NodeStatus{Backup: &backup{Interval: hourly, Last: in(-3 * time.Hour)}}, "OVERDUE", "fail:"},
		"failed":     {&witnessv1.NodeStatus{Backup: &backup{Interval: hourly, Error: "full"}}, "backups of n1 fail: full", "ago"},
		"CA not due": {&witnessv1.NodeStatus{CaExpiry: ca(time.Minute)}, "", "expires"},
		"CA due": {&witnessv1.NodeStatus{CaExpiry: ca(-time.Minute), CertificateExpires: in(time.Hour)},
			`n1: the root CA certificate "site" in /ca.crt expires on 2026-01-01 01:00 UTC`, "the certificate of n1"},
	} {
		c.node.Id, c.node.Reachable = "n1", true
		got := view.View{Zone: time.UTC}.Status(&witnessv1.GetStatusResponse{At: in(0), Nodes: []*witnessv1.NodeStatus{c.node}}, false)
		if !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("%s: got\n%s", name, got)
		}
	}
}
