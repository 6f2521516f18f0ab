//go:build linux

package mariadb

import (
	"context"
	"net/netip"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

func TestPrimaryIsConfiguredByAddress(t *testing.T) {
	names := resolver.New(resolver.Options{Lookup: func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}, nil
	}})
	defer names.Close()
	ctx := resolver.NewContext(t.Context(), names)
	if got := chooseMasterHost(ctx, "db1"); got != "192.0.2.1" {
		t.Errorf("master_host is %s, want the first address", got)
	}
	e := &Engine{cfg: Config{ReplicationTLS: conf.TLS{CA: "ca.crt"}}}
	if got, err := e.chooseTransport(ctx, nil, engine.Peer{Address: "db1:3306"}); err != nil || got.host != "db1" {
		t.Errorf("master_host with replication_tls is %s, %v; want the name", got.host, err)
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
