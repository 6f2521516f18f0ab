package doctor

import (
	"net"
	"os"
	"strings"
	"testing"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

func TestDoctorUsesLearnedNodes(t *testing.T) {
	house := identitytest.New(t, "house")
	current := startHealthServer(t, house.Keeper(identity.Node, "n4"), identity.Only(identity.Host),
		healthv1.HealthCheckResponse_SERVING)
	gone, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = gone.Close()
	h := host{config: config.Config{StateDir: t.TempDir(),
		Witness: config.Witness{Endpoints: []string{gone.Addr().String()}}}}
	if err := os.WriteFile(link.KnownNodesFile(h.config.StateDir), []byte(`{"learned":["`+current+`"]}`),
		0o600); err != nil {
		t.Fatal(err)
	}
	found := h.checkNodes(t.Context(), house.Keeper(identity.Host, "db1"))
	if len(found) != 2 || found[0].Result != Weak || !strings.Contains(found[0].Do, "set witness.endpoints to "+current) ||
		found[1].Result != Good || !strings.Contains(found[1].Check, "learned") {
		t.Errorf("found %+v", found)
	}
}

func TestDoctorNamesARemovedNode(t *testing.T) {
	house := identitytest.New(t, "house")
	removed := startHealthServer(t, house.Keeper(identity.Node, "n1"), identity.Only(identity.Host),
		healthv1.HealthCheckResponse_NOT_SERVING, "witness.member")
	h := host{config: config.Config{StateDir: t.TempDir(), Witness: config.Witness{Endpoints: []string{removed}}}}
	found := h.checkNodes(t.Context(), house.Keeper(identity.Host, "db1"))
	if len(found) != 1 || !strings.Contains(found[0].Detail, "not a member") || found[0].Do != remedyRemove {
		t.Errorf("found %+v", found)
	}
}
