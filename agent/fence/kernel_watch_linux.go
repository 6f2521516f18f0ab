package fence

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// ruleID identifies a rule. A table never reuses a handle.
type ruleID struct {
	chain  string
	handle uint64
}

// ruleIDs lists the rules of the table. The library lists those of one chain only.
func (r *netRules) ruleIDs() ([]ruleID, error) {
	var list []ruleID
	err := r.withConn(func() error {
		for range 10 {
			answers, err := r.queryKernel(unix.NFT_MSG_GETRULE, netlink.Dump, unix.NFTA_RULE_TABLE, r.table.Name, 0, "")
			if err != nil {
				return fmt.Errorf("list the rules: %w", err)
			}
			if slices.ContainsFunc(answers, isInterrupted) {
				continue
			}
			for _, a := range answers {
				id, err := decodeRuleID(a)
				if err != nil {
					return fmt.Errorf("list the rules: %w", err)
				}
				list = append(list, id)
			}
			return nil
		}
		return errors.New("list the rules: another program keeps changing the ruleset")
	})
	return list, err
}

// isInterrupted reports whether the ruleset changed during a dump, which may then be incomplete.
func isInterrupted(m netlink.Message) bool { return m.Header.Flags&netlink.DumpInterrupted != 0 }

func decodeRuleID(m netlink.Message) (ruleID, error) {
	if m.Header.Type != messageType(unix.NFT_MSG_NEWRULE) || len(m.Data) < 4 {
		return ruleID{}, fmt.Errorf("the kernel answered with a message of type %v", m.Header.Type)
	}
	ad, err := netlink.NewAttributeDecoder(m.Data[4:])
	if err != nil {
		return ruleID{}, err
	}
	ad.ByteOrder = binary.BigEndian
	var id ruleID
	for ad.Next() {
		switch ad.Type() {
		case unix.NFTA_RULE_CHAIN:
			id.chain = ad.String()
		case unix.NFTA_RULE_HANDLE:
			id.handle = ad.Uint64()
		}
	}
	return id, ad.Err()
}

// checkIntact compares the rules with those that installRules created. That is sufficient, because a set or chain
// cannot be deleted without deleting its rules.
func (r *netRules) checkIntact() error {
	var asleep bool
	err := r.withConn(func() error {
		t, err := r.conn.ListTableOfFamily(r.table.Name, r.table.Family)
		asleep = err == nil && t.Flags != 0
		return err
	})
	if isNotFound(err) {
		return fmt.Errorf("%w: the table %s is gone", errLost, r.table.Name)
	}
	if err != nil {
		return fmt.Errorf("look for the table: %w", err)
	}
	if asleep {
		return fmt.Errorf("%w: the table %s is dormant", errLost, r.table.Name)
	}
	now, err := r.ruleIDs()
	if err != nil {
		return err
	}
	if !slices.Equal(now, r.installed) {
		return fmt.Errorf("%w: rules of the table %s differ", errLost, r.table.Name)
	}
	return nil
}

// watch receives ruleset change notifications and wakes the fence's goroutine.
type watch struct {
	table  string
	socket *netlink.Conn
	woken  chan struct{}
	done   chan struct{}
	ended  sync.WaitGroup
}

func startWatch(table string, netns int) (*watch, error) {
	socket, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: netns})
	if err != nil {
		return nil, classifyError(err)
	}
	if err := socket.JoinGroup(unix.NFNLGRP_NFTABLES); err != nil {
		return nil, errors.Join(classifyError(err), socket.Close())
	}
	w := &watch{table: table, socket: socket, woken: make(chan struct{}, 1), done: make(chan struct{})}
	w.ended.Go(w.run)
	return w, nil
}

func (w *watch) close() {
	close(w.done)
	_ = w.socket.Close()
	w.ended.Wait()
}

// debounceInterval limits rule checks while another program keeps changing the ruleset.
const debounceInterval = 20 * time.Millisecond

// run is the watch's goroutine.
func (w *watch) run() {
	for {
		list, err := w.socket.Receive()
		select {
		case <-w.done:
			return
		default:
		}
		// An error means that notifications were lost.
		if err == nil && !slices.ContainsFunc(list, w.affectsTable) {
			continue
		}
		select {
		case w.woken <- struct{}{}:
		default:
		}
		select {
		case <-w.done:
			return
		case <-time.After(debounceInterval):
		}
	}
}

// affectsTable reports whether a notification concerns the table, its chains or its rules. Renewals change only
// elements.
func (w *watch) affectsTable(m netlink.Message) bool {
	switch m.Header.Type {
	case messageType(unix.NFT_MSG_DELTABLE), messageType(unix.NFT_MSG_NEWTABLE), messageType(unix.NFT_MSG_DELCHAIN),
		messageType(unix.NFT_MSG_NEWRULE), messageType(unix.NFT_MSG_DELRULE):
	default:
		return false
	}
	if len(m.Data) < 4 {
		return false
	}
	ad, err := netlink.NewAttributeDecoder(m.Data[4:])
	if err != nil {
		return true
	}
	for ad.Next() {
		if ad.Type() == unix.NFTA_TABLE_NAME { // the same number in all of these messages
			return ad.String() == w.table
		}
	}
	return false
}
