package quorum

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/quorum/qnet"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/corosync/vote"
)

var (
	errClosed       = errors.New("the connection is closed")
	errNotRoot      = errors.New("only root may connect")
	errSecondClient = errors.New("another client is connected")
)

const (
	// electionTimeout allows for an election of the witness in any Raft profile.
	electionTimeout = 5 * time.Second
	// refusalTimeout is how long a refusal is reported, and how often each kind is logged.
	refusalTimeout = time.Minute
)

// refusal is why the server last closed a connection.
type refusal struct {
	warning    lease.Warning
	until      vote.Instant
	quietUntil map[string]vote.Instant // by code: when the next one is logged
}

func (s *Server) recordRefusalLocked(why error) {
	if errors.Is(why, errClosed) {
		return
	}
	r := &s.refusal
	w := explainRefusal(why)
	now := s.readClockLocked()
	s.counts.Refusals++
	r.warning, r.until = w, now.Add(refusalTimeout)
	if now >= r.quietUntil[w.Code] {
		r.quietUntil[w.Code] = r.until
		s.options.Logger.Warn("cluster warning", "code", w.Code, "text", w.Text, "do", w.Remedy)
		s.options.OnChange()
	}
}

func explainRefusal(why error) lease.Warning {
	const restart = " in corosync.conf, reload it, and restart corosync-qdevice"
	kind := warning.QdeviceRefused
	remedy := "check the log of corosync-qdevice, and that no other program connects to cluster.listen"
	switch {
	case errors.Is(why, qnet.ErrAlgorithm):
		kind = warning.QdeviceAlgorithm
		remedy = "set quorum.device.net.algorithm to ffsplit" + restart
	case errors.Is(why, qnet.ErrTLS):
		kind = warning.QdeviceTLS
		remedy = "set quorum.device.net.tls to off" + restart
	case errors.Is(why, qnet.ErrTimeout):
		kind = warning.QdeviceTimeout
		remedy = "set quorum.device.timeout to 3000" + restart
	case errors.Is(why, errNotRoot):
		kind = warning.QdeviceUser
		remedy = "run corosync-qdevice as root"
	}
	return kind.With("the agent closed a connection to its quorum device port: "+why.Error(), remedy)
}

func explainUnreadableConf(err error) lease.Warning {
	return warning.CorosyncConf.With(
		"the agent cannot check the timeouts in corosync.conf: "+err.Error(),
		"fix the file, or cluster.corosync_conf in the agent's configuration")
}

// checkSyncTimeout warns if corosync would stop waiting before a new leader of the witness may move the vote.
func checkSyncTimeout(timeout vote.Timeout, syncTimeout time.Duration) []lease.Warning {
	needed := (timeout.Lease() + electionTimeout + timeout.Guard()).Round(time.Millisecond)
	if syncTimeout >= needed {
		return nil
	}
	return []lease.Warning{warning.SyncTimeout.With(
		fmt.Sprintf("corosync waits only %s for the vote, but a decision can take %s, so a surviving node may "+
			"lose quorum for a moment and stop its resources", syncTimeout, needed),
		fmt.Sprintf("set quorum.device.sync_timeout to at least %d in corosync.conf", needed.Milliseconds()))}
}

// checkWaitForAll warns if corosync would wait for all votes at once. A ring of all nodes never gets the device's.
func checkWaitForAll(value string) []lease.Warning {
	if value == "" || value == "0" {
		return nil
	}
	return []lease.Warning{warning.WaitForAll.With(
		"with quorum.wait_for_all, the cluster would not regain quorum after a restart or the loss of a node",
		"remove it from corosync.conf on both nodes, and restart corosync if it was started with it")}
}

func (s *Server) listWarningsLocked(now vote.Instant) []lease.Warning {
	list := slices.Clone(s.settings.warnings)
	if !s.state.Voter.Connected && now < s.refusal.until {
		list = slices.Insert(list, 0, s.refusal.warning)
	}
	if s.storeErr != nil {
		list = append(list, warning.NoDescriptorStore.With(
			"while this node is alone, a restart of the agent interrupts its quorum: "+s.storeErr.Error(),
			"run the agent with the systemd unit of this release"))
	}
	return list
}
