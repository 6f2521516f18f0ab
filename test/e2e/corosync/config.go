//go:build linux

package main

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/e2e/corosync/host"
)

const (
	corosyncConfig = "/etc/corosync/corosync.conf"
	agentPort      = "543"
	// unhealthyFile makes a host's heuristics fail.
	unhealthyFile = "/run/unhealthy"
	// enrolledTimeout is the quorum.device.timeout that enrollment sets. Its sync_timeout is five times as long.
	enrolledTimeout = 3 * time.Second
)

// setup is how a row's cluster differs from the usual one.
type setup struct {
	timeout    time.Duration // quorum.device.timeout; 0: as enrolled, or the default with stock
	tieBreaker string        // empty: lowest
	heuristics bool
	lines      bool // links can be given a delay
	// unenrolled leaves the agents and the final state to the row. The cluster begins with two_node, or with qnetd.
	unenrolled bool
}

const corosyncTemplate = `totem {
  version: 2
  cluster_name: %s
  transport: knet
  ip_version: ipv4
}
system {
  sched_rr: no
  move_to_root_cgroup: no
}
resources {
  watchdog_device: off
}
logging {
  to_stderr: yes
  to_syslog: no
  timestamp: hires
}
nodelist {
  node {
    name: c1
    nodeid: 1
    ring0_addr: %s
  }
  node {
    name: c2
    nodeid: 2
    ring0_addr: %s
  }
}
quorum {
  provider: corosync_votequorum
%s}
`

// writeCorosyncConfig writes corosync.conf. Any host but c2 is node 1.
func (l *clusterLab) writeCorosyncConfig(h *host.Host) {
	first := h
	if h == l.c2 {
		first = l.c1
	}
	l.writeFile(h, corosyncConfig,
		fmt.Sprintf(corosyncTemplate, clusterName, first.Address(), l.c2.Address(), l.formatDevice()))
}

func (l *clusterLab) formatDevice() string {
	if !l.hasDevice() {
		return "  two_node: 1\n"
	}
	server, port, timeout := "127.0.0.1", agentPort, cmp.Or(l.setup.timeout, enrolledTimeout)
	if l.mode == stock {
		server, port, timeout = l.qnetd.Address().String(), "5403", l.setup.timeout
	}
	text := "  device {\n    model: net\n    votes: 1\n"
	if ms := timeout.Milliseconds(); ms != 0 {
		text += fmt.Sprintf("    timeout: %d\n    sync_timeout: %d\n", ms, 5*ms)
	}
	if l.setup.heuristics {
		text += "    heuristics {\n      mode: on\n      exec_check: /usr/bin/test ! -e " + unhealthyFile + "\n    }\n"
	}
	return text + fmt.Sprintf(`    net {
      host: %s
      port: %s
      algorithm: ffsplit
      tls: off
      tie_breaker: %s
    }
  }
`, server, port, cmp.Or(l.setup.tieBreaker, "lowest"))
}

func (l *clusterLab) writeAgentConfig(h *host.Host) {
	tls, err := l.fleet.TLS(identity.Host, h.Name)
	l.check(err)
	l.writeFile(h, host.AgentConfig, tls+fmt.Sprintf(`host: %s
witness:
  endpoints: [%s]
cluster: {}
`, h.Name, strings.Join(l.fleet.Endpoints(), ", ")))
}
