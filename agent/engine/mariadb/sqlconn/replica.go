//go:build linux

package sqlconn

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// ReplicaStatus is a server's replication status.
type ReplicaStatus struct {
	Configured    bool
	Address       string // of the configured primary
	TLS           ReplicaTLS
	Replica       bool // it streams with the account of asynchronous replicas
	Receiving     bool
	StreamFailed  bool // the primary had begun to send, and the receiver has stopped on an error
	Applying      bool
	ByGTID        bool            // false while the engine replays the relay log; received is then not known
	Acknowledging bool            // the primary's commits may wait for it
	Received      binlog.Position // what it has acknowledged
	PrimaryID     uint32          // the primary's server id
	LastError     string          // the last error, of either thread
	Code          int             // its number
	// ApplyCode and ApplyError are the applier's last error.
	ApplyCode    int
	ApplyError   string
	Delay        time.Duration // MASTER_DELAY
	ReadTo       string        // file and offset in the primary's log
	PendingBytes int64         // received and not applied; an upper bound
	RelayBytes   int64         // size of all relay log files
	Filters      []string      // those that CHANGE MASTER has set
}

// ReplicaTLS is how a standby's server protects its connection to the primary.
type ReplicaTLS struct {
	// Enabled is MASTER_SSL. Without Verify, the server falls back to clear text if the other side offers no TLS.
	Enabled bool
	// CA is MASTER_SSL_CA. If it is set, the server checks the certificate's chain and dates, even without Verify.
	CA string
	// Verify is MASTER_SSL_VERIFY_SERVER_CERT. It requires TLS, and a certificate that names MASTER_HOST. Without a CA,
	// 11.4 and later also accept a self-signed certificate that the primary proves with the account's password.
	Verify bool
}

// IsWeakerThan reports whether other would protect the connection better.
func (t ReplicaTLS) IsWeakerThan(other ReplicaTLS) bool { return t.strength() < other.strength() }

func (t ReplicaTLS) strength() int {
	switch {
	case t.Verify:
		return 3
	case t.CA != "":
		return 2
	case t.Enabled:
		return 1
	}
	return 0
}

// ReplicaStatus returns the server's replication status.
func (s *Session) ReplicaStatus(ctx context.Context) (ReplicaStatus, error) {
	return s.PollReplica(ctx, new(time.Time))
}

// confirmingMaxAge is how long a poll assumes that a receiving mirror still acknowledges commits. That query costs more
// than the rest of the poll, and the primary counts its semi-synchronous replicas anyway.
const confirmingMaxAge = 3 * time.Second

// PollReplica is ReplicaStatus for repeated calls. confirmed stores when the mirror was last seen to acknowledge
// commits.
func (s *Session) PollReplica(ctx context.Context, confirmed *time.Time) (ReplicaStatus, error) {
	found, err := s.QueryRow(ctx, "show slave status")
	if err != nil {
		return ReplicaStatus{}, fmt.Errorf("query the replication status: %w", err)
	}
	if found["master_host"] == "" {
		return ReplicaStatus{}, nil
	}
	replica := conf.IsReplicaAccount(found["master_user"])
	if replica || found["slave_io_running"] != "Yes" || clock.Since(*confirmed) >= confirmingMaxAge {
		status, err := s.QueryRow(ctx, "show global status like 'Rpl_semi_sync_slave_status'")
		if err != nil {
			return ReplicaStatus{}, fmt.Errorf("query the replication status: %w", err)
		}
		*confirmed = (time.Time{})
		if status["value"] == "ON" {
			*confirmed = clock.Now()
		}
	}
	r := ReplicaStatus{
		Acknowledging: !confirmed.IsZero(),
		Configured:    true,
		ByGTID:        found["using_gtid"] != "No",
		Address:       net.JoinHostPort(found["master_host"], found["master_port"]),
		Receiving:     found["slave_io_running"] == "Yes",
		Applying:      found["slave_sql_running"] == "Yes",
		ApplyError:    found["last_sql_error"],
		Replica:       replica,
		ReadTo:        found["master_log_file"] + ":" + found["read_master_log_pos"],
		Filters: NonEmpty(found, "replicate_ignore_server_ids", "replicate_do_domain_ids",
			"replicate_ignore_domain_ids"),
	}
	r.StreamFailed = found["slave_io_running"] == "No" && found.number("last_io_errno") != 0 &&
		found["master_log_file"] != ""
	if found["master_ssl_allowed"] == "Yes" {
		r.TLS = ReplicaTLS{
			Enabled: true, CA: found["master_ssl_ca_file"], Verify: found["master_ssl_verify_server_cert"] == "Yes",
		}
	}
	r.RelayBytes = found.number("relay_log_space")
	r.Delay = time.Duration(found.number("sql_delay")) * time.Second
	r.ApplyCode, r.PendingBytes = int(found.number("last_sql_errno")), r.RelayBytes-found.number("relay_log_pos")
	if found["master_log_file"] == found["relay_master_log_file"] {
		r.PendingBytes = min(r.PendingBytes, found.number("read_master_log_pos")-found.number("exec_master_log_pos"))
	}
	r.Received, err = binlog.ParsePosition(found["gtid_io_pos"])
	if err != nil {
		return ReplicaStatus{}, fmt.Errorf("query the replication status: %w", err)
	}
	master, _ := strconv.ParseUint(found["master_server_id"], 10, 32)
	r.PrimaryID = uint32(master)
	for _, thread := range []string{"io", "sql"} {
		if code, _ := strconv.Atoi(found["last_"+thread+"_errno"]); code != 0 && r.Code == 0 {
			r.Code = code
			r.LastError = found["last_"+thread+"_error"]
		}
	}
	return r, nil
}

// AppliedPosition returns the last GTIDs that replication has applied.
func (s *Session) AppliedPosition(ctx context.Context) (binlog.Position, error) {
	found, err := s.QueryRow(ctx, "select @@global.gtid_slave_pos as applied")
	if err != nil {
		return nil, fmt.Errorf("query the applied position: %w", err)
	}
	return binlog.ParsePosition(found["applied"])
}

// IsReplicating reports whether the server receives as IsReceiving says, and applies.
func (r ReplicaStatus) IsReplicating(variables Row) bool {
	return r.Applying && r.IsReceiving(variables)
}

// IsReceiving reports whether the server receives, and acknowledges unless it is a replica. variables has ErrantColumns
// and held: an applier that holds commits waits forever for a mirror of its own.
func (r ReplicaStatus) IsReceiving(variables Row) bool {
	return r.Receiving && r.Acknowledging != r.Replica && variables["held"] == "0" && !HasErrantTransactions(variables)
}

// HasRole reports whether replication is configured for the mirror or, with async, for a replica with that delay.
func (r ReplicaStatus) HasRole(async bool, delay time.Duration) bool {
	return r.Replica == async && (!async || DelaySeconds(r.Delay) == DelaySeconds(delay))
}

// DelaySeconds rounds a delay up to the unit of MASTER_DELAY.
func DelaySeconds(delay time.Duration) int64 { return int64((delay + time.Second - 1) / time.Second) }

// HasDiverged reports whether the applier's error proves that this copy's rows or tables are not the primary's. That
// only saves the retries: any other error leads to a clone too if it lasts.
func (r ReplicaStatus) HasDiverged() bool {
	return !r.Applying && slices.Contains([]int{
		1032, 1062, 1451, 1452, // a row is missing, or in the way
		1007, 1050, 1060, 1061, 1396, // a database, table, column, key or account exists
		CodeNoDatabase, CodeNoTable, 1054, 1091, 1677, // one is missing, or has another type
		CodeOutOfOrder,
	}, r.ApplyCode)
}

// IsStuck reports whether the applier has stopped on an error that a promotion would run into too. That is any error
// but those which a retry or a lifted limit is known to fix.
func (r ReplicaStatus) IsStuck() bool {
	transient := []int{
		CodeLockTimeout, CodeStatementTimeout, 1213, 1317, 1927, 1964, // deadlock, killed, an earlier commit failed
		1, 3, 1004, 1021, 1026, 1030, 1114, // a file cannot be created or written
		1037, 1038, 1041, 1135, // out of memory or threads
		1153, 1197, 1301, 1705, CodeReadOnly, 1792, // limits and read-only modes
	}
	if !r.ByGTID && r.ApplyCode == CodeRelayLogRead {
		return false // A replay has run into the torn end of the relay log. It verifies its own result.
	}
	return !r.Applying && r.ApplyCode != 0 && !slices.Contains(transient, r.ApplyCode)
}

// ResetReplica stops replication and removes its configuration.
func (s *Session) ResetReplica(ctx context.Context) error {
	return s.ExecAll(ctx, "stop slave", "reset slave all")
}

// ErrantColumns selects what HasErrantTransactions needs.
const ErrantColumns = "@@global.server_id as server_id, @@global.gtid_binlog_state as history"

// HasErrantTransactions reports whether a mirror has logged anything under its own server id.
func HasErrantTransactions(found Row) bool {
	return strings.Contains(found["history"], "-"+found["server_id"]+"-")
}

// GTIDState returns the history of the binlog, and the last GTIDs that replication has applied.
func (s *Session) GTIDState(ctx context.Context) (binlog.History, binlog.Position, error) {
	found, err := s.QueryRow(ctx, "select @@global.gtid_binlog_state as history, @@global.gtid_slave_pos as applied")
	if err != nil {
		return nil, nil, fmt.Errorf("query the GTID state: %w", err)
	}
	return GTIDStateIn(found)
}

// GTIDStateIn is GTIDState for a row with the columns history and applied.
func GTIDStateIn(found Row) (binlog.History, binlog.Position, error) {
	logged, errLogged := binlog.ParseHistory(found["history"])
	applied, errApplied := binlog.ParsePosition(found["applied"])
	return logged, applied, errors.Join(errLogged, errApplied)
}

// KnowsRelayEnd reports whether Received is the end of the relay log. It is not until the I/O thread has connected
// in this run of the server.
func (r ReplicaStatus) KnowsRelayEnd() bool {
	return r.ByGTID && r.PrimaryID != 0 && len(r.Received) > 0
}
