package clientconfig

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// minCheckInterval leaves an agent a second to restart.
const minCheckInterval = 500 * time.Millisecond

// HAProxy adapts example, the text of deploy/haproxy/haproxy.cfg, to a pair.
func HAProxy(p Pair, example string) (string, error) {
	if _, _, err := p.resolveRoute(ViaHosts); err != nil {
		return "", err
	}
	for _, h := range p.Hosts {
		if h.HTTP == (Address{}) {
			return "", fmt.Errorf(`health checks cannot reach the agent of %q; start it if it is down, or else set its `+
				`http.listen to ":7413"`, h.Name)
		}
		if err := cmp.Or(checkName("host", h.Name), checkName("instance", h.Instance), checkAddresses(h.HTTP)); err != nil {
			return "", err
		}
	}
	// A section has one path for all servers, so it can name the instance only if all hosts call it the same.
	if name := p.Hosts[0].Instance; !slices.ContainsFunc(p.Hosts, func(h Host) bool { return h.Instance != name }) {
		example = strings.NewReplacer("OPTIONS /", "OPTIONS /"+name+"/", `"GET /`, `"GET /`+name+"/").Replace(example)
	} else {
		example = "# WARNING: the hosts name this instance differently, so the checks cannot name it. They fail on a\n" +
			"# host with several instances.\n\n" + example
	}
	// The first section is the primary's. Three failed checks close its sessions, which should take about a lease.
	interval := max(p.Lease/3, minCheckInterval).Milliseconds()
	example = strings.Replace(example, "fastinter 1s", fmt.Sprintf("fastinter %dms", interval), 1)
	var b strings.Builder
	for line := range strings.Lines(example) {
		switch {
		case strings.Contains(line, " db1:5432"): // the pattern for all hosts
			for _, h := range p.Hosts {
				b.WriteString(h.fillServerLine(line))
			}
		case !strings.Contains(line, " db2:5432"):
			b.WriteString(line)
		}
	}
	return b.String(), nil
}

func (h Host) fillServerLine(line string) string {
	check := fmt.Sprintf(" port %d", h.HTTP.Port)
	agent := fmt.Sprintf(" agent-port %d", h.HTTP.Port)
	if h.HTTP.Host != h.Database.Host {
		check = " addr " + h.HTTP.formatHost() + check
		agent = " agent-addr " + h.HTTP.formatHost() + agent
	}
	return strings.NewReplacer("db1:5432", h.Database.String(), "db1", h.Name, " port 7413", check,
		" agent-port 7413", agent).Replace(line)
}
