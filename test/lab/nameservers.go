package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	domain     = ".lab.test"
	recordTTL  = 5 // seconds
	maxDNSSize = 1500
	// dnsProbeTimeout is how long a probe waits for a name server that should not answer. A healthy one is much faster.
	dnsProbeTimeout = 300 * time.Millisecond
)

// NameServerFault is how a name server treats the queries of one machine. The zero value is a healthy server.
type NameServerFault struct {
	Silent  bool          // queries vanish
	Failing bool          // the response is SERVFAIL
	Delay   time.Duration // of each response
}

// nameServers are two machines that resolve the names of all nodes and hosts. They run in this process.
type nameServers struct {
	config string // the path of a resolv.conf that lists both, with the resolver's default timeouts
	conns  [2]*net.UDPConn

	mu      sync.Mutex
	records map[string]netip.Addr
	faults  map[netip.Addr][2]NameServerFault // by client
}

func (f *Fleet) startNameServers() error {
	f.names = &nameServers{
		config: filepath.Join(f.dir, "resolv.conf"), records: map[string]netip.Addr{},
		faults: map[netip.Addr][2]NameServerFault{},
	}
	var config []byte
	for i := range f.names.conns {
		space, err := f.network.addMachine(fmt.Sprint("ns", i+1))
		if err != nil {
			return err
		}
		err = space.runInside(func() (err error) {
			f.names.conns[i], err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(space.address, 53)))
			return err
		})
		if err != nil {
			return fmt.Errorf("start a name server: %w", err)
		}
		go f.names.serve(i)
		config = fmt.Appendln(config, "nameserver", space.address)
	}
	return os.WriteFile(f.names.config, config, 0o644)
}

// advertise returns a machine's address as the configuration files have it: with its name, if there are name servers.
func (f *Fleet) advertise(machine, address string) string {
	if f.names == nil {
		return address
	}
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort(machine+domain, port)
}

func (n *nameServers) addRecord(machine string, address netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.records[machine+domain+"."] = address
}

func (n *nameServers) close() {
	if n != nil {
		_, _ = n.conns[0].Close(), n.conns[1].Close() // an error means that the server was never started
	}
}

// serve returns when the server's socket is closed.
func (n *nameServers) serve(server int) {
	conn, buffer := n.conns[server], make([]byte, maxDNSSize)
	for {
		size, client, err := conn.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		if query.Unpack(buffer[:size]) != nil || len(query.Questions) != 1 {
			continue
		}
		n.mu.Lock()
		fault, address := n.faults[client.Addr()][server], n.records[query.Questions[0].Name.String()]
		n.mu.Unlock()
		if response, err := buildResponse(query, address, fault.Failing); err == nil && !fault.Silent {
			time.AfterFunc(fault.Delay, func() { _, _ = conn.WriteToUDPAddrPort(response, client) })
		}
	}
}

// buildResponse answers a query for a name that has the address, or none if that is zero.
func buildResponse(query dnsmessage.Message, address netip.Addr, failing bool) ([]byte, error) {
	response := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true, RecursionAvailable: true},
		Questions: query.Questions,
	}
	switch question := query.Questions[0]; {
	case failing:
		response.RCode = dnsmessage.RCodeServerFailure
	case !address.IsValid():
		response.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA:
		response.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET, TTL: recordTTL},
			Body:   &dnsmessage.AResource{A: address.As4()},
		}}
	}
	return response.Pack()
}

// SetNameServers changes how the first and the second name server treat the machine, and confirms each fault with a
// query from there.
func (s *Surroundings) SetNameServers(ctx context.Context, faults [2]NameServerFault) error {
	names := s.fleet.names
	names.mu.Lock()
	names.faults[s.space.address] = faults
	names.mu.Unlock()
	for server, fault := range faults {
		if fault == (NameServerFault{}) {
			continue
		}
		resolved, err := s.queryOwnName(ctx, names.conns[server].LocalAddr().String())
		if err != nil || resolved {
			return errors.Join(fmt.Errorf("name server %d does not fail for %s", server+1, s.who.Name), err)
		}
	}
	return nil
}

// queryOwnName reports whether a server resolves the machine's name at once.
func (s *Surroundings) queryOwnName(ctx context.Context, server string) (resolved bool, err error) {
	conn, err := s.space.dial(ctx, "udp4", server)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	message := dnsmessage.Message{Questions: []dnsmessage.Question{{
		Name: dnsmessage.MustNewName(s.who.Name + domain + "."), Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET,
	}}}
	query, errPack := message.Pack()
	_, errWrite := conn.Write(query)
	if err := errors.Join(errPack, errWrite, conn.SetDeadline(time.Now().Add(dnsProbeTimeout))); err != nil {
		return false, err
	}
	buffer := make([]byte, maxDNSSize)
	size, err := conn.Read(buffer)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return false, nil
	}
	err = errors.Join(err, message.Unpack(buffer[:size]))
	return len(message.Answers) > 0, err
}
