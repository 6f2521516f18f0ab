package quorum

import (
	"context"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	pollInterval = time.Second
	// firstPollTimeout is how long the start waits for the files, so that the first report has their values.
	firstPollTimeout = 500 * time.Millisecond
)

// settings is what the host's files contribute to a report.
type settings struct {
	confKnown   bool // corosync.conf was read
	unused      bool // its quorum device is not this agent
	clusterName string
	nodes       int
	nodeID      uint32       // 0: unknown
	timeout     vote.Timeout // 0: no device
	joinRequest string
	warnings    []lease.Warning
}

// startPolling keeps the settings current. Close does not wait for it, because a file system may hang.
func (s *Server) startPolling(ctx context.Context) {
	first, done := context.WithTimeout(ctx, firstPollTimeout)
	go func() {
		for {
			next := readSettings(s.options)
			s.update(func() { s.setSettingsLocked(next) })
			done()
			if clock.Sleep(ctx, pollInterval) != nil {
				return
			}
		}
	}()
	<-first.Done()
}

func (s *Server) setSettingsLocked(next settings) {
	if reflect.DeepEqual(next, s.settings) {
		return
	}
	for _, w := range next.warnings {
		if !slices.ContainsFunc(s.settings.warnings, func(old lease.Warning) bool { return old.Code == w.Code }) {
			s.options.Logger.Warn("cluster warning", "code", w.Code, "text", w.Text, "do", w.Remedy)
		}
	}
	s.settings = next
	s.options.OnChange()
}

func readSettings(o Options) settings {
	s := settings{warnings: o.HostWarnings()}
	if request, err := configfile.Read(o.JoinFile); err == nil {
		s.joinRequest = limitText(strings.TrimSpace(string(request)), vote.MaxJoinRequestBytes)
	}
	var conf corosync.Settings
	file, err := corosync.Load(o.CorosyncConf)
	if err == nil {
		conf, err = file.Settings()
	}
	if err != nil {
		s.warnings = append(s.warnings, explainUnreadableConf(err))
		return s
	}
	s.confKnown, s.clusterName = true, limitText(conf.ClusterName, vote.MaxNameBytes)
	// After an error the node id is unknown until the client connects.
	hostname, _ := os.Hostname()
	addresses, _ := net.InterfaceAddrs()
	s.nodes, s.nodeID = min(len(conf.Nodes), vote.MaxNodes), findNodeID(conf.Nodes, hostname, addresses)
	s.unused = !conf.UsesDevice(o.Listen)
	if conf.Device != nil {
		s.timeout = vote.Timeout(conf.Device.Timeout)
		s.warnings = append(s.warnings, checkSyncTimeout(s.timeout, conf.Device.SyncTimeout)...)
		s.warnings = append(s.warnings, checkWaitForAll(file.Get("quorum.wait_for_all"))...)
	}
	return s
}

// findNodeID returns the id of the only node that has this host's name or one of its addresses, or else 0.
func findNodeID(nodes []corosync.Node, hostname string, addresses []net.Addr) uint32 {
	short, _, _ := strings.Cut(hostname, ".")
	isLocal := func(name string) bool {
		if ip := net.ParseIP(name); ip != nil {
			return slices.ContainsFunc(addresses, func(a net.Addr) bool {
				network, ok := a.(*net.IPNet)
				return ok && network.IP.Equal(ip)
			})
		}
		name, _, _ = strings.Cut(name, ".")
		return name != "" && strings.EqualFold(name, short)
	}
	var ids []uint32
	for _, n := range nodes {
		if isLocal(n.Name) || isLocal(n.Address) {
			ids = append(ids, n.ID)
		}
	}
	if len(ids) != 1 {
		return 0
	}
	return ids[0]
}

// limitText makes a text fit for a heartbeat, which invalid UTF-8 would break as a whole.
func limitText(text string, size int) string {
	return strings.ToValidUTF8(text[:min(len(text), size)], "?")
}
