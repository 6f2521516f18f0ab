package corosync

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/internal/agentfile"
)

// JoinFile is the file in the agent's state directory that marks an unfinished join. The agent reports its content to
// the partner.
const JoinFile = agentfile.ClusterJoin

// Settings are the values of a file that concern a quorum device, with corosync's defaults filled in.
type Settings struct {
	ClusterName string
	Nodes       []Node
	Device      *Device // nil: none
}

// UsesDevice reports whether the quorum device is the server at an IP address and port.
func (s Settings) UsesDevice(address string) bool {
	server, err := netip.ParseAddrPort(address)
	return err == nil && s.Device != nil && s.Device.Address == server.String()
}

// Node is an entry of the node list.
type Node struct {
	ID      uint32 // 0: not set
	Name    string
	Address string // of link 0
	Votes   uint32
}

// Device is the section quorum.device.
type Device struct {
	Model       string
	Address     string // the server's host:port
	Algorithm   string
	Timeout     time.Duration
	SyncTimeout time.Duration
}

// Settings returns the file's settings. It fails if one of their numbers is invalid.
func (f File) Settings() (s Settings, err error) {
	number := func(in File, path, byDefault string) uint32 {
		n, invalid := strconv.ParseUint(cmp.Or(in.Get(path), byDefault), 10, 32)
		if invalid != nil && err == nil {
			err = fmt.Errorf("%s (%q) must be a number", path, in.Get(path))
		}
		return uint32(n)
	}
	s.ClusterName = f.Get("totem.cluster_name")
	for _, node := range f.listSections("nodelist.node") {
		s.Nodes = append(s.Nodes, Node{
			ID: number(node, "nodelist.node.nodeid", "0"), Name: node.Get("nodelist.node.name"),
			Address: node.Get("nodelist.node.ring0_addr"), Votes: number(node, "nodelist.node.quorum_votes", "1"),
		})
	}
	if model := f.Get("quorum.device.model"); model != "" {
		s.Device = &Device{
			Model:       model,
			Address:     net.JoinHostPort(f.Get("quorum.device.net.host"), cmp.Or(f.Get("quorum.device.net.port"), "5403")),
			Algorithm:   cmp.Or(f.Get("quorum.device.net.algorithm"), "ffsplit"),
			Timeout:     time.Duration(number(f, "quorum.device.timeout", "10000")) * time.Millisecond,
			SyncTimeout: time.Duration(number(f, "quorum.device.sync_timeout", "30000")) * time.Millisecond,
		}
	}
	return s, err
}

// listSections returns the contents of each section with the given path.
func (f File) listSections(path string) []File {
	var sections []File
	start := 0
	for i, l := range f.lines {
		switch {
		case l.path == path && l.kind == openLine:
			start = i + 1
		case l.path == path && l.kind == closeLine:
			sections = append(sections, File{f.lines[start:i]})
		}
	}
	return sections
}
