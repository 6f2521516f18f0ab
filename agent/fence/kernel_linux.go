package fence

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	// layout is the name of the chain that marks the table's layout version. Increment it when the names or types
	// of the objects that Shut and Open use change. A table with another layout is replaced.
	layout = "layout_2"
	// tokenSet holds the tokens. It has been the same in every layout, so that a replacement can be guarded.
	tokenSet = "token"
	// receiveBufferSize fits the responses to a transaction for several hundred instances. Responses that do not
	// fit are lost.
	receiveBufferSize = 4 << 20
	// netlinkTimeout covers lost responses. The kernel works during the send, so a response is either ready or
	// never comes.
	netlinkTimeout = time.Second
)

// netRules implements ruleset on nf_tables. It is not safe for concurrent use.
type netRules struct {
	table  *nftables.Table
	netns  int
	at     func(step string)
	buffer int

	conn      *nftables.Conn // nil: not open
	socket    *netlink.Conn  // underlies conn
	token     uint32
	installed []ruleID // created by installRules
	watch     *watch
}

func openRuleset(o KernelOptions) (ruleset, error) {
	r := newNetRules(o.Table, o.netns)
	r.at = o.at
	if err := r.open(); err != nil {
		return nil, err
	}
	var err error
	r.watch, err = startWatch(o.Table, o.netns)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen to changes of the ruleset: %w", err), r.dropConn())
	}
	return r, nil
}

func newNetRules(table string, netns int) *netRules {
	return &netRules{
		table: &nftables.Table{Name: table, Family: nftables.TableFamilyINet}, netns: netns,
		at: func(string) {}, buffer: receiveBufferSize, token: rand.Uint32(),
	}
}

// open opens the connection if necessary.
func (r *netRules) open() error {
	if r.conn != nil {
		return nil
	}
	var socket *netlink.Conn
	conn, err := nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(r.netns),
		nftables.WithSockOptions(func(s *netlink.Conn) error {
			socket = s
			return errors.Join(s.SetReadBuffer(r.buffer), s.SetWriteBuffer(receiveBufferSize))
		}))
	if err != nil {
		if socket != nil {
			err = errors.Join(err, socket.Close())
		}
		return fmt.Errorf("open a netlink socket: %w", classifyError(err))
	}
	r.conn = conn
	r.socket = socket
	return nil
}

// dropConn closes the connection after a failure. Queued responses to the failed transaction would be mistaken
// for those to the next.
func (r *netRules) dropConn() error {
	if r.conn == nil {
		return nil
	}
	err := r.conn.CloseLasting()
	r.conn = nil
	r.socket = nil
	return err
}

func (r *netRules) close() error {
	if r.watch != nil {
		r.watch.close()
	}
	return r.dropConn()
}

func (r *netRules) changes() <-chan struct{} { return r.watch.woken }

// transact sends the changes that fill adds as one transaction. If the kernel itself reports an error, nothing
// was applied. After any other error the outcome is unknown.
func (r *netRules) transact(fill func(c *nftables.Conn) error) error {
	return r.withConn(func() error {
		if err := fill(r.conn); err != nil {
			return err
		}
		return r.conn.Flush()
	})
}

// withConn runs work on an open connection and drops it after an error.
func (r *netRules) withConn(work func() error) error {
	if err := r.open(); err != nil {
		return err
	}
	// Conn.CloseLasting would wait for the Flush that must be interrupted.
	socket := r.socket
	stuck := time.AfterFunc(netlinkTimeout, func() { _ = socket.Close() })
	err := work()
	if !stuck.Stop() { // any other error only follows from closing the socket
		err = fmt.Errorf("%w after %v", errNoAnswer, netlinkTimeout)
	}
	if err != nil {
		return errors.Join(classifyError(err), r.dropConn())
	}
	return nil
}

// classifyError adds a remedy to errors that an administrator can fix.
func classifyError(err error) error {
	switch {
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return fmt.Errorf("%w (%w)", ErrNotPermitted, err)
	case errors.Is(err, unix.EPROTONOSUPPORT), errors.Is(err, unix.EAFNOSUPPORT):
		return fmt.Errorf("%w (%w)", ErrNoTables, err)
	}
	return err
}

// isNotFound reports whether a transaction failed because it named a missing object.
func isNotFound(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, os.ErrNotExist) }

func (r *netRules) shut(services []Service) error {
	var list []element
	for _, s := range services {
		list = append(list, flushElements(s)...)
	}
	err := r.changeElements(list)
	if isNotFound(err) {
		return fmt.Errorf("%w (%w)", errLost, err)
	}
	return err
}

func (r *netRules) renew(states func() []state) error {
	r.at("before token")
	r.token++
	if err := r.changeElements([]element{{set: tokenSet, key: r.tokenKey(), left: tokenLife}}); err != nil {
		if isNotFound(err) {
			return fmt.Errorf("%w (%w)", errLost, err)
		}
		return err
	}
	r.at("token")
	list := []element{{set: tokenSet, key: r.tokenKey(), remove: true}}
	for _, s := range states() {
		list = append(list, flushElements(s.service)...)
		list = append(list, s.withheldElements()...)
		for _, p := range s.elements() {
			list = append(list, element{set: p.set, key: portBytes(p.port), left: p.left})
		}
	}
	r.at("ready")
	err := r.changeElements(list)
	r.at("sent")
	if isNotFound(err) {
		if r.hasToken() {
			return fmt.Errorf("%w (%w)", errLost, err)
		}
		return fmt.Errorf("%w (%w)", errTokenOut, err)
	}
	return err
}

// hasToken reports whether a failed transaction's token still exists, in which case the failure had another cause.
func (r *netRules) hasToken() bool {
	found := false
	err := r.withConn(func() error {
		list, err := r.conn.GetSetElements(r.timedSet(tokenSet, nftables.TypeMark))
		found = slices.ContainsFunc(list, func(e nftables.SetElement) bool { return bytes.Equal(e.Key, r.tokenKey()) })
		return err
	})
	return err == nil && found
}

// makeToken adds an expiring token, and creates the table if necessary.
func (r *netRules) makeToken() error {
	r.token++
	return r.transact(func(c *nftables.Conn) error {
		set := r.timedSet(tokenSet, nftables.TypeMark)
		set.Timeout = tokenLife
		c.AddTable(r.table)
		set.ID = 1 // see addSet
		if err := c.AddSet(set, nil); err != nil {
			return err
		}
		return c.SetAddElements(set, []nftables.SetElement{{Key: r.tokenKey(), Timeout: tokenLife}})
	})
}

// takeToken makes the whole transaction fail if the token has expired.
func (r *netRules) takeToken(c *nftables.Conn) error {
	return c.SetDeleteElements(r.timedSet(tokenSet, nftables.TypeMark), []nftables.SetElement{{Key: r.tokenKey()}})
}

func (r *netRules) tokenKey() []byte { return binary.NativeEndian.AppendUint32(nil, r.token) }

// flushElements empties the service's sets.
func flushElements(s Service) (list []element) {
	for _, name := range setNames(s) {
		list = append(list, element{set: name, remove: true})
	}
	return list
}

// timedPort is an element of a set of ports.
type timedPort struct {
	set  string
	port uint16
	left time.Duration // 0: no expiry
}

func (p timedPort) element() []nftables.SetElement {
	return []nftables.SetElement{{Key: portBytes(p.port), Timeout: p.left}}
}

// elements returns the set elements for the state.
func (s state) elements() []timedPort {
	if !s.endless && s.left < shortestOpening {
		return nil
	}
	left := s.left
	if s.endless {
		left = 0
	}
	if s.readers {
		return []timedPort{{readsSet(s.service), s.service.Port, left}}
	}
	list := []timedPort{{openSet(s.service), s.service.Port, left}}
	if s.service.PartnerPort != 0 {
		list = append(list, timedPort{awaySet(s.service), s.service.PartnerPort, left})
	}
	return list
}

func portBytes(p uint16) []byte { return binary.BigEndian.AppendUint16(nil, p) }

// The names of an instance's objects in the table. Set names include the port, so that a leftover element for a
// former port opens nothing and can be displayed.
func openSet(s Service) string  { return fmt.Sprintf("%s%d_%s", openPrefix, s.Port, s.Name) }
func readsSet(s Service) string { return fmt.Sprintf("%s%d_%s", readsPrefix, s.Port, s.Name) }
func awaySet(s Service) string  { return fmt.Sprintf("%s%d_%s", awayPrefix, s.PartnerPort, s.Name) }
func inChain(s Service) string  { return inPrefix + s.Name }
func outChain(s Service) string { return outPrefix + s.Name }

const (
	openPrefix, readsPrefix, awayPrefix = "open_", "reads_", "away_"
	inPrefix, outPrefix                 = "in_", "out_"
	// An instance has one chain for each base chain, named after both.
	ofInstance = "_"
)

// chainNames lists an instance's chains, which do not depend on its service.
func chainNames(instance string) []string {
	list := []string{inPrefix + instance, outPrefix + instance}
	for _, base := range []string{inputChain, outputChain, forwardChain} {
		list = append(list, base+ofInstance+instance)
	}
	return list
}

// setNames lists the service's sets.
func setNames(s Service) []string {
	list := []string{openSet(s), readsSet(s)}
	if s.PartnerPort != 0 {
		list = append(list, awaySet(s))
	}
	return list
}

func (r *netRules) portSet(name string) *nftables.Set {
	return r.timedSet(name, nftables.TypeInetService)
}

func (r *netRules) timedSet(name string, key nftables.SetDatatype) *nftables.Set {
	return &nftables.Set{Table: r.table, Name: name, KeyType: key, HasTimeout: true}
}

// content is the part of a table's contents that installRules needs.
type content struct {
	sets, chains []string
	open         map[string]timedPort // by set; missing sets are closed
	rules        map[string]int       // number of rules by chain
}

// readContent reads the table; ours is false if there is none with this layout. A concurrent change may hide an
// item, which then stays behind unused.
func (r *netRules) readContent() (in content, ours bool, err error) {
	err = r.withConn(func() error {
		_, err := r.queryKernel(unix.NFT_MSG_GETCHAIN, 0, unix.NFTA_CHAIN_TABLE, r.table.Name, unix.NFTA_CHAIN_NAME, layout)
		if isNotFound(err) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("look for the table: %w", err)
		}
		ours = true
		chains, err := r.conn.ListChainsOfTableFamily(r.table.Family)
		if err != nil {
			return fmt.Errorf("list the chains: %w", err)
		}
		for _, c := range chains {
			if c.Table.Name == r.table.Name {
				in.chains = append(in.chains, c.Name)
			}
		}
		sets, err := r.conn.GetSets(r.table)
		if err != nil {
			return fmt.Errorf("list the sets: %w", err)
		}
		for _, s := range sets {
			in.sets = append(in.sets, s.Name)
		}
		return nil
	})
	return in, ours, err
}

// tableExists reports whether any table has this name, including a foreign one.
func (r *netRules) tableExists() (bool, error) {
	err := r.withConn(func() error {
		_, err := r.conn.ListTableOfFamily(r.table.Name, r.table.Family)
		return err
	})
	if isNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// queryKernel requests the object named by two attributes, the second of which may be 0.
func (r *netRules) queryKernel(
	kind int, flags netlink.HeaderFlags, attr1 uint16, name1 string, attr2 uint16, name2 string,
) ([]netlink.Message, error) {
	attrs := []netlink.Attribute{{Type: attr1, Data: []byte(name1 + "\x00")}}
	if attr2 != 0 {
		attrs = append(attrs, netlink.Attribute{Type: attr2, Data: []byte(name2 + "\x00")})
	}
	b, err := netlink.MarshalAttributes(attrs)
	if err != nil {
		return nil, err
	}
	return r.socket.Execute(netlink.Message{
		Header: netlink.Header{Type: messageType(kind), Flags: netlink.Request | flags},
		Data:   append([]byte{byte(r.table.Family), unix.NFNETLINK_V0, 0, 0}, b...),
	})
}

func messageType(kind int) netlink.HeaderType {
	return netlink.HeaderType(unix.NFNL_SUBSYS_NFTABLES<<8 | kind)
}

// readDetails reads the details that installRules needs to reuse existing objects.
func (r *netRules) readDetails(in *content) error {
	ids, err := r.ruleIDs()
	if err != nil {
		return err
	}
	in.rules = map[string]int{}
	in.open = map[string]timedPort{}
	for _, id := range ids {
		in.rules[id.chain]++
	}
	return r.withConn(func() error {
		for _, name := range in.sets {
			if _, _, ok := parseSet(name); !ok {
				continue
			}
			elements, err := r.conn.GetSetElements(r.portSet(name))
			if err != nil {
				return fmt.Errorf("read the set %s: %w", name, err)
			}
			for _, e := range elements {
				p := timedPort{set: name}
				if e.Timeout != 0 {
					p.left = max(e.Expires, 1)
				}
				in.open[name] = p
			}
		}
		return nil
	})
}

func (r *netRules) listInstances() ([]Shown, error) {
	in, _, err := r.readContent()
	var list []Shown
	for _, name := range in.sets {
		if s, ok := parseOpenSet(name); ok && err == nil {
			err = r.withConn(func() error { return r.showSets(in, &s) })
			list = append(list, s)
		}
	}
	return list, err
}

func (r *netRules) installRules(makePlan func() plan) error {
	in, ours, err := r.readContent()
	if err == nil && ours {
		err = r.readDetails(&in)
	}
	if isNotFound(err) {
		return fmt.Errorf("%w (%w)", errLost, err)
	}
	if err != nil {
		return err
	}
	if err := r.makeToken(); errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("create the table: %w (%w)", ErrNoTables, err)
	} else if err != nil {
		return fmt.Errorf("create the table: %w", err)
	}
	r.at("token")
	p := makePlan()
	slices.SortFunc(p.states, func(a, b state) int { return strings.Compare(a.service.Name, b.service.Name) })
	count := 0
	err = r.transact(func(c *nftables.Conn) error {
		if err := r.takeToken(c); err != nil {
			return err
		}
		if !ours {
			c.DelTable(r.table)
		}
		count, err = r.writeTable(c, in, p)
		r.at("ready")
		return err
	})
	r.at("sent")
	switch {
	case isNotFound(err) && !r.hasToken():
		return fmt.Errorf("%w (%w)", errTokenOut, err)
	case isNotFound(err) && r.changedSince(in):
		return fmt.Errorf("%w (%w)", errLost, err)
	case isNotFound(err), errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.EINVAL):
		return fmt.Errorf("%w (%w)", ErrNoExpression, err)
	case err != nil:
		return err
	}
	r.installed, err = r.ruleIDs()
	if err == nil && len(r.installed) != count {
		err = fmt.Errorf("%w: %d rules of %d", errLost, len(r.installed), count)
	}
	return err
}

// changedSince reports whether another program removed objects from the table after it was read for a transaction.
func (r *netRules) changedSince(in content) bool {
	now, _, err := r.readContent()
	return err != nil || !slices.Equal(now.chains, in.chains) || !slices.Equal(now.sets, in.sets)
}
