//go:build linux

package mariadb

import (
	"context"
	"net/netip"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/resolver"
)

func TestPrimaryIsConfiguredByAddress(t *testing.T) {
	names := resolver.New(resolver.Options{Lookup: func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}, nil
	}})
	defer names.Close()
	ctx, e := resolver.NewContext(t.Context(), names), &Engine{}
	if got := e.chooseMasterHost(ctx, "db1"); got != "192.0.2.1" {
		t.Errorf("master_host is %s, want the first address", got)
	}
	e.cfg.ReplicationTLS.CA = "ca.crt"
	if got := e.chooseMasterHost(ctx, "db1"); got != "db1" {
		t.Errorf("master_host with TLS is %s, want the name", got)
	}
	for configured, want := range map[string]bool{
		"db1:3306": true, "192.0.2.1:3306": true, "[2001:db8::1]:3306": true,
		"db2:3306": false, "192.0.2.1:3307": false, "192.0.2.2:3306": false, "": false,
	} {
		if got := isAddressOf(ctx, configured, engine.Peer{Address: "db1:3306"}); got != want {
			t.Errorf("isAddressOf(%q) = %v, want %v", configured, got, want)
		}
	}
}
