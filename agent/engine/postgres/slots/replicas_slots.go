//go:build linux

package slots

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// dropTimeout bounds the wait for a removed host to disconnect. The next round tries again.
const dropTimeout = 2 * time.Second

// server is one sample of a server's role and slots.
type server struct {
	standby, streaming bool
	standbyNames       string               // synchronous_standby_names
	slots              map[string]pgwal.LSN // restart_lsn of the agent's slots; 0: invalidated
}

func readServer(ctx context.Context, ask sqlconn.QueryFunc) (server, error) {
	rows, err := ask(ctx, `select pg_is_in_recovery(),
			exists (select from pg_stat_wal_receiver where status = 'streaming'),
			current_setting('synchronous_standby_names'), slot_name,
			case when wal_status <> 'lost' then restart_lsn else '0/0' end
		from (select) one left join pg_replication_slots on slot_name like 'witness\_%' and slot_type = 'physical'`)
	if err != nil {
		return server{}, err
	}
	s := server{
		standby: rows[0].Bool(0), streaming: rows[0].Bool(1), standbyNames: rows[0].Text(2), slots: map[string]pgwal.LSN{},
	}
	for _, row := range rows {
		if row[3] == nil {
			continue
		}
		s.slots[row.Text(3)], err = pgwal.ParseLSN(row.Text(4))
		if err != nil {
			return server{}, err
		}
	}
	return s, nil
}

// drop drops the unwanted slots among those of the sample. A newer one may belong to a promotion that came in between.
func (s server) drop(ctx context.Context, ask sqlconn.QueryFunc, unwanted func(slot string) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, dropTimeout, errors.New("its WAL receiver keeps reconnecting"))
	defer cancel()
	var err error
	for name := range s.slots {
		if unwanted(name) {
			err = cmp.Or(err, Drop(ctx, ask, func(slot string) bool { return slot == name }))
		}
	}
	return err
}

// PartnerAddress returns the partner's address, or "" while the keeper is stopped.
func (k *Keeper) PartnerAddress() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.partner.address
}

// CreateSlot creates a slot for another purpose, unless the keeper is stopped.
func (k *Keeper) CreateSlot(ctx context.Context, ask sqlconn.QueryFunc, name string) error {
	return k.runExclusive(ctx, func() error {
		if k.PartnerAddress() == "" {
			return nil
		}
		return Create(ctx, ask, name)
	})
}

// updateSlots creates, advances and drops slots. No round runs after the keep slot of a pair without replicas is gone,
// so that slot goes last, and only if rulesCleaned.
func (k *Keeper) updateSlots(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc, rulesCleaned bool) error {
	return k.runExclusive(ctx, func() error {
		s, err := readServer(ctx, ask)
		k.mu.Lock()
		mirror := k.partner.slot
		others := k.others
		needed := k.needed
		k.mu.Unlock()
		if err != nil || mirror == "" {
			return err
		}
		dropErr := s.drop(ctx, ask, func(slot string) bool {
			if s.standby {
				// A replica may have been attached when this former primary dropped its slots. One that does not stream may be
				// about to be promoted in place, and then needs them.
				return s.streaming && slot != Keep && slot != Unarchived
			}
			return k.IsFormer(slot, mirror) && s.standbyNames != pgconf.HeldFor(slot)
		})
		switch {
		case len(others) == 0 && rulesCleaned && dropErr == nil:
			err = s.drop(ctx, ask, func(slot string) bool { return slot == Keep })
		case len(others) == 0:
		case !s.standby:
			err = k.updatePrimary(ctx, ask, s, mirror, prepared{run: r.ID, others: others})
		case s.slots[Keep] == 0:
			err = Create(ctx, ask, Keep)
		case s.streaming: // Otherwise its WAL may have diverged, and must stay until it is saved.
			err = Advance(ctx, ask, Keep, needed)
		}
		return errors.Join(dropErr, err)
	})
}

// updatePrimary gives each host a slot, and only then moves the keep slot from which they are copied. A host's
// invalidated slot stays so until that host returns; a new one would only retain WAL that it cannot use.
func (k *Keeper) updatePrimary(ctx context.Context, ask sqlconn.QueryFunc, s server, mirror string, p prepared) error {
	names := []string{mirror, Keep} // in the order of importance, in case slots run out
	for _, m := range p.others {
		names = append(names, m.slot)
	}
	missing := slices.DeleteFunc(names, func(name string) bool {
		at, exists := s.slots[name]
		return exists && (at > 0 || name != Keep)
	})
	var noSlotLeft, err error
	for _, name := range missing {
		if err := Create(ctx, ask, name); sqlconn.HasCode(err, sqlconn.CodeNoSlotLeft) {
			noSlotLeft = err // The hosts that have a slot must not wait for this one.
		} else if err != nil {
			return err
		}
	}
	if len(missing) > 0 {
		if s, err = readServer(ctx, ask); err != nil {
			return err
		}
	}
	for _, m := range p.others {
		if at := s.slots[m.slot]; at > 0 {
			p.oldest = min(at, cmp.Or(p.oldest, at))
		}
	}
	k.mu.Lock()
	k.prepared = p
	k.mu.Unlock()
	return errors.Join(noSlotLeft, Advance(ctx, ask, Keep, p.oldest))
}
