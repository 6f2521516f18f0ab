//go:build linux

package checks

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

func TestListenerWarningsWhileDNSHangs(t *testing.T) {
	defer func(before *net.Resolver) { net.DefaultResolver = before }(net.DefaultResolver)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, context.Canceled
	}}
	round, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	ch := Checker{Instance: &instance.Instance{Cfg: instance.Config{Listen: "db.invalid:5432"}}}
	ask := func(context.Context, string, ...string) ([]sqlconn.Row, error) {
		return []sqlconn.Row{{[]byte("127.0.0.1"), nil}}, nil
	}
	if found, err := ch.ListenerWarnings(round, &postmaster.Run{}, ask); err == nil || round.Err() != nil {
		t.Errorf("got %v, %v, want an error before the round ends", found, err)
	}
}

func TestMissingPartOfWildcard(t *testing.T) {
	for listen, want := range map[string]string{"127.0.0.1:5432": "*", "0.0.0.0:5432": "::", "*:5432": ""} {
		ch := Checker{Instance: &instance.Instance{Cfg: instance.Config{Listen: listen}}}
		if got := strings.Join(ch.omitCovered(t.Context(), "*"), ","); got != want {
			t.Errorf("with listen %s, %q is missing, want %q", listen, got, want)
		}
	}
}
