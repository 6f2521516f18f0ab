package fence

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
)

// RemoveTable removes the fence, which admits all clients. A missing table is not an error. A running agent
// restores its table.
func RemoveTable(table string) error { return newNetRules(table, 0).removeTable() }

func (r *netRules) removeTable() error { return retryTransient(r.tryRemoveTable) }

func (r *netRules) tryRemoveTable() error {
	_, ours, err := r.readContent()
	there := ours
	if err == nil && !ours {
		if there, err = r.tableExists(); there {
			err = fmt.Errorf("table inet %s was not made by an agent of this release; nothing was removed", r.table.Name)
		}
	}
	if err == nil && there {
		err = r.transact(func(c *nftables.Conn) error {
			c.DelTable(r.table)
			return nil
		})
	}
	if isNotFound(err) {
		err = nil
	}
	if err = errors.Join(err, r.dropConn()); err != nil {
		return fmt.Errorf("remove the kernel fence: %w", err)
	}
	return nil
}

// ShowTable reads the current state of the fence from the kernel, whether or not an agent is running. It fails if
// the table does not exist.
func ShowTable(table string) ([]Shown, error) { return newNetRules(table, 0).showTable() }

func (r *netRules) showTable() ([]Shown, error) {
	in, ours, err := r.readContent()
	if err == nil && !ours {
		err = fmt.Errorf("there is no table inet %s of an agent: nothing is fenced", r.table.Name)
	}
	var list []Shown
	for _, name := range in.sets {
		s, ok := parseOpenSet(name)
		if err != nil || !ok {
			continue
		}
		err = r.withConn(func() error { return r.showSets(in, &s) })
		list = append(list, s)
	}
	if err = errors.Join(err, r.dropConn()); err != nil {
		return nil, fmt.Errorf("show the kernel fence: %w", err)
	}
	slices.SortFunc(list, func(a, b Shown) int { return cmp.Compare(a.Instance, b.Instance) })
	return list, nil
}

// parseOpenSet parses the name of an instance's open set; see openSet.
func parseOpenSet(name string) (Shown, bool) {
	instance, port, ok := parseSet(name)
	return Shown{Instance: instance, Port: port}, ok && strings.HasPrefix(name, openPrefix)
}

// parseSet parses the name of any set of an instance.
func parseSet(name string) (instance string, port uint16, ok bool) {
	prefixes := []string{openPrefix, readsPrefix, awayPrefix, sessionsPrefix4, sessionsPrefix6, withheldPrefix}
	for _, prefix := range prefixes {
		if rest, found := strings.CutPrefix(name, prefix); found {
			digits, instance, both := strings.Cut(rest, "_")
			port, err := strconv.ParseUint(digits, 10, 16)
			return instance, uint16(port), both && err == nil
		}
	}
	return "", 0, false
}

func (r *netRules) showSets(in content, s *Shown) error {
	service := Service{Name: s.Instance, Port: s.Port}
	if name := withheldSet(service); slices.Contains(in.sets, name) { // the tables of earlier releases lack it
		elements, err := r.conn.GetSetElements(r.portSet(name))
		if err != nil {
			return fmt.Errorf("read the set %s: %w", name, err)
		}
		s.Withheld = len(elements) > 0
	}
	for _, name := range []string{openSet(service), readsSet(service)} {
		elements, err := r.conn.GetSetElements(r.portSet(name))
		if err != nil {
			return fmt.Errorf("read the set %s: %w", name, err)
		}
		for _, e := range elements {
			s.Open, s.Readers = true, name == readsSet(service)
			s.Endless = e.Timeout == 0
			s.Left = e.Expires
		}
		if s.Open {
			return nil
		}
	}
	return nil
}
