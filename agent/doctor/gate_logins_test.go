package doctor

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
)

// openDatabase has one login without a password, which matches this host or does not.
type openDatabase struct{ matches bool }

func (d openDatabase) ListOpenLogins(context.Context) ([]engine.OpenLogin, error) {
	return []engine.OpenLogin{{Name: "the rule", MayMatch: func(engine.Source) bool { return d.matches }}}, nil
}

func TestCheckGateLogins(t *testing.T) {
	addresses, _ := net.InterfaceAddrs()
	if !slices.ContainsFunc(addresses, func(a net.Addr) bool { return a.(*net.IPNet).IP.IsGlobalUnicast() }) {
		t.Skip("this host has only loopback addresses")
	}
	for name, c := range map[string]struct {
		gate          config.Gate
		matches, want bool
	}{
		"matches":        {config.Gate{Listen: ":6432"}, true, true},
		"another host":   {config.Gate{Listen: ":6432"}, false, false},
		"no gate":        {config.Gate{}, true, false},
		"PROXY protocol": {config.Gate{Listen: ":6432", ProxyProtocol: true}, true, false},
	} {
		i := config.Instance{Name: "main", Engine: "mariadb", Gate: c.gate}
		i.MariaDB.Listen = "0.0.0.0:3306"
		found := checkGateLogins(t.Context(), i, openDatabase{c.matches})
		if got := len(found) == 1 && found[0].Result == Weak && strings.Contains(found[0].Detail, "the rule"); got != c.want {
			t.Errorf("%s: %+v", name, found)
		}
	}
}
