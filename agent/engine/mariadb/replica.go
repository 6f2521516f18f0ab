//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// replica is a server's replication status.
type replica struct {
	configured bool
	address    string // of the configured primary
	receiving  bool
	applying   bool
	byGTID     bool     // false while the engine replays the relay log; received is then not known
	confirming bool     // the primary's commits may wait for it
	received   position // what it has acknowledged
	master     uint32   // the primary's server id
	trouble    string   // the last error, of either thread
	code       int      // its number
	// applyCode and applyTrouble are the applier's last error.
	applyCode    int
	applyTrouble string
	delayed      bool     // by MASTER_DELAY
	readTo       string   // file and offset in the primary's log
	pendingBytes int64    // received and not applied; an upper bound
	filters      []string // those that CHANGE MASTER has set
}

func (s *session) replica(ctx context.Context) (replica, error) {
	return s.pollReplica(ctx, new(time.Time))
}

// confirmingMaxAge is how long a poll assumes that a receiving mirror still acknowledges commits. That query costs more
// than the rest of the poll, and the primary counts its semi-synchronous replicas anyway.
const confirmingMaxAge = 3 * time.Second

// pollReplica is ReplicaStatus for repeated calls. confirmed stores when the mirror was last seen to acknowledge
// commits.
func (s *session) pollReplica(ctx context.Context, confirmed *time.Time) (replica, error) {
	found, err := s.one(ctx, "show slave status")
	if err != nil {
		return replica{}, fmt.Errorf("query the replication status: %w", err)
	}
	if found["master_host"] == "" {
		return replica{}, nil
	}
	if found["slave_io_running"] != "Yes" || since(*confirmed) >= confirmingMaxAge {
		status, err := s.one(ctx, "show global status like 'Rpl_semi_sync_slave_status'")
		if err != nil {
			return replica{}, fmt.Errorf("query the replication status: %w", err)
		}
		if *confirmed = (time.Time{}); status["value"] == "ON" {
			*confirmed = now()
		}
	}
	r := replica{
		confirming:   !confirmed.IsZero(),
		configured:   true,
		byGTID:       found["using_gtid"] != "No",
		address:      net.JoinHostPort(found["master_host"], found["master_port"]),
		receiving:    found["slave_io_running"] == "Yes",
		applying:     found["slave_sql_running"] == "Yes",
		applyTrouble: found["last_sql_error"],
		delayed:      found["sql_delay"] != "0",
		readTo:       found["master_log_file"] + ":" + found["read_master_log_pos"],
		filters: nonEmpty(found, "replicate_ignore_server_ids", "replicate_do_domain_ids",
			"replicate_ignore_domain_ids"),
	}
	number := func(column string) int64 {
		n, _ := strconv.ParseInt(found[column], 10, 64) // The server lists numbers.
		return n
	}
	r.applyCode, r.pendingBytes = int(number("last_sql_errno")), number("relay_log_space")-number("relay_log_pos")
	if found["master_log_file"] == found["relay_master_log_file"] {
		r.pendingBytes = min(r.pendingBytes, number("read_master_log_pos")-number("exec_master_log_pos"))
	}
	if r.received, err = parsePosition(found["gtid_io_pos"]); err != nil {
		return replica{}, fmt.Errorf("query the replication status: %w", err)
	}
	master, _ := strconv.ParseUint(found["master_server_id"], 10, 32)
	r.master = uint32(master)
	for _, thread := range []string{"io", "sql"} {
		if code, _ := strconv.Atoi(found["last_"+thread+"_errno"]); code != 0 && r.code == 0 {
			r.code, r.trouble = code, found["last_"+thread+"_error"]
		}
	}
	return r, nil
}

// applied returns the last GTIDs that replication has applied.
func (s *session) applied(ctx context.Context) (position, error) {
	found, err := s.one(ctx, "select @@global.gtid_slave_pos as applied")
	if err != nil {
		return nil, fmt.Errorf("query the applied position: %w", err)
	}
	return parsePosition(found["applied"])
}

// awaitApplied waits until a running mirror has applied everything that it has received.
func (e *Engine) awaitApplied(ctx context.Context, received position) error {
	for {
		applied, err := e.acting.applied(ctx)
		if err != nil || applied.covers(received) {
			return err
		}
		now, err := e.acting.replica(ctx)
		if err != nil {
			return err
		}
		if !now.applying {
			// It may have finished between the two queries.
			if applied, err = e.acting.applied(ctx); err != nil || applied.covers(received) {
				return err
			}
			return fmt.Errorf("%w: applied %v of %v: %s", errNotApplying, applied, received, now.applyTrouble)
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("wait for the applier to reach %v (now at %v): %w", received, applied, err)
		}
	}
}

// follows reports whether the mirror receives, acknowledges and applies. variables has localColumns and held: an
// applier that holds commits waits forever for a mirror of its own.
func (r replica) follows(variables row) bool {
	return r.receiving && r.applying && r.confirming && variables["held"] == "0" && !hasLocalTransactions(variables)
}

// diverged reports whether the applier has stopped on an error that neither another attempt nor another setting cures.
func (r replica) diverged() bool {
	transient := []int{
		codeLockTimeout, codeStatementTimeout, 1213, 1317, 1927, 1964, // deadlock, killed, an earlier commit failed
		1, 3, 1004, 1021, 1026, 1030, 1114, // a file cannot be created or written
		1037, 1038, 1041, 1135, // out of memory or threads
		1153, 1197, 1301, 1705, codeReadOnly, 1792, // limits and read-only modes
	}
	if !r.byGTID && r.applyCode == codeRelayLogRead {
		return false // A replay has run into the torn end of the relay log. It verifies its own result.
	}
	return !r.applying && r.applyCode != 0 && !slices.Contains(transient, r.applyCode)
}

// errNotApplying means that the mirror's applier has stopped.
var errNotApplying = errors.New("the mirror's applier has stopped")

// changeMaster configures replication from peer.
func (e *Engine) changeMaster(ctx context.Context, peer engine.Peer) error {
	host, port, err := net.SplitHostPort(peer.Address)
	if err != nil {
		return fmt.Errorf("the primary's address (%q) must be host:port: %w", peer.Address, err)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("the primary's port (%q): %w", port, err)
	}
	password, err := e.ownPassword()
	if err != nil {
		return err
	}
	text := "change master to master_host = ?, master_port = ?, master_user = ?, master_password = ?, " +
		"master_connect_retry = 1, master_heartbeat_period = 1, master_use_gtid = slave_pos"
	values := []any{host, number, e.cfg.ReplicationUser, password}
	if t := e.cfg.ReplicationTLS; t.CA != "" {
		text += ", master_ssl = 1, master_ssl_verify_server_cert = 1, master_ssl_ca = ?, master_ssl_cert = ?, " +
			"master_ssl_key = ?"
		values = append(values, t.CA, t.Cert, t.Key)
	} else {
		text += ", master_ssl = 0, master_ssl_verify_server_cert = 0"
	}
	if err := e.acting.exec(ctx, text, values...); err != nil {
		return fmt.Errorf("configure replication from %s: %w", peer.Host, err)
	}
	return nil
}
