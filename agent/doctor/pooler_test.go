package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/routing/pooler"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/view/clientconfig"
)

func TestPoolerTimeouts(t *testing.T) {
	for _, p := range timing.Profiles() {
		for _, mistake := range []string{
			"", "tcp_keepalive = 0", "tcp_keepidle = 0", "tcp_user_timeout = 0", "tcp_user_timeout = 500",
			"server_connect_timeout = 15", "server_login_retry = 15", "query_wait_timeout = 4",
		} {
			settings := map[string]string{"tcp_keepalive": "1"}
			for line := range strings.SplitSeq(clientconfig.PgBouncerSettings(clientconfig.TimeoutsFor(p.Lease, p.MirrorTimeout), clientconfig.ViaGates)+mistake, "\n") {
				key, value, _ := strings.Cut(line, " = ")
				settings[key] = value
			}
			var i config.Instance
			i.PgBouncer.Wait = 3 * time.Second
			if f := checkPoolerTimeouts(settings, p.Lease, i); (f.Result == Good) != (mistake == "") || !strings.Contains(f.Detail, mistake) {
				t.Errorf("%s with %q: %+v", p.Name, mistake, f)
			}
			i.VIP.Addresses = []string{"10.0.0.9"}
			if f := checkPoolerTimeouts(settings, p.Lease, i); (f.Result == Good) != (mistake == "" || mistake == "tcp_user_timeout = 0") {
				t.Errorf("%s with a virtual IP and %q: %+v", p.Name, mistake, f)
			}
		}
	}
}

func TestPoolerModeAndTarget(t *testing.T) {
	for mode, want := range map[string]Result{"transaction": Good, "session": Weak, "": Weak} {
		if f := checkPoolMode(pooler.Database{PoolMode: mode}); f.Result != want {
			t.Errorf("got %+v, want %s", f, want)
		}
	}
	i := config.Instance{Engine: config.EnginePostgres}
	i.Postgres.Listen, i.Gate.Listen, i.VIP.Addresses = ":5432", "203.0.113.1:6432", []string{"203.0.113.9"}
	for target, want := range map[string]Result{
		"203.0.113.9 5432": Good, "203.0.113.1,203.0.113.2 6432": Good, "203.0.113.9 5433": Weak, "203.0.113.1 6432": Weak,
		"203.0.113.1,203.0.113.2 5432": Weak, "203.0.113.2,203.0.113.3 6432": Weak,
	} {
		hosts, port, _ := strings.Cut(target, " ")
		if f := checkPoolerTarget(t.Context(), i, pooler.Database{Hosts: strings.Split(hosts, ","), Port: port}); f.Result != want {
			t.Errorf("got %+v, want %s", f, want)
		}
	}
}
