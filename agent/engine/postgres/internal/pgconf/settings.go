package pgconf

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// AutoConf is what ALTER SYSTEM writes, and what wins over every other file.
const AutoConf = "postgresql.auto.conf"

// PlainName says that s may stand unquoted in a configuration file.
func PlainName(s string) bool {
	return s != "" && strings.Trim(strings.ToLower(s), "abcdefghijklmnopqrstuvwxyz0123456789_.") == ""
}

// WholeNumber reads a setting's number, -1 if it is none.
func WholeNumber(text string) int {
	n, err := strconv.ParseInt(text, 0, 32)
	if err != nil {
		return -1
	}
	return int(n)
}

// Files in the data directory, beside PostgreSQL's own.
const (
	StandbySignal  = "standby.signal"
	AgentDir       = "witness"
	RestFile       = AgentDir + "/rest.conf"
	RunFile        = AgentDir + "/run.conf"
	IncompleteFile = AgentDir + "/incomplete"
)

// HeldForNobody is a synchronous_standby_names that no receiver can satisfy: PostgreSQL replaces the tab in
// any application_name by a question mark.
const HeldForNobody = "\"witness: held for nobody\t\""

// NotHeld lets a commit be acknowledged by the primary alone.
const NotHeld = ""

// HeldFor is a synchronous_standby_names that only the named receiver satisfies.
func HeldFor(receiver string) string { return `FIRST 1 ("` + receiver + `")` }

// RunSettings are what changes while a server runs. The agent's every start begins with HeldForNobody.
type RunSettings struct {
	Commits  string // synchronous_standby_names
	Upstream string // primary_conninfo
	Slot     string // primary_slot_name
}

func (s RunSettings) Pairs() []Setting {
	return []Setting{
		{"synchronous_standby_names", s.Commits},
		{"primary_conninfo", s.Upstream},
		{"primary_slot_name", s.Slot},
	}
}

type Setting struct{ Name, Value string }

// DefaultSettings stand before the administrator's own, which win.
func DefaultSettings() []Setting {
	return []Setting{
		// A mirror's slot must not fill the primary's disk while the mirror is away: beyond this the
		// mirror is cloned anew.
		{"max_slot_wal_keep_size", "8GB"},
		{"wal_keep_size", "256MB"},
		{"wal_receiver_timeout", "5s"},
		{"wal_retrieve_retry_interval", "200ms"},
		{"tcp_keepalives_idle", "5"},
		{"tcp_keepalives_interval", "2"},
		{"tcp_keepalives_count", "3"},
	}
}

// FixedSettings hold in every run, whoever starts it. The agent repeats them on the command line, where
// ALTER SYSTEM cannot change them.
func FixedSettings() []Setting {
	return []Setting{
		{"hot_standby", "on"},
		// Lets pg_rewind mend a diverged copy; data checksums would do too.
		{"wal_log_hints", "on"},
		{"recovery_target_timeline", "latest"},
		// A crashed backend ends the server, so that the witness learns of it and decides who goes on.
		// A server that restarts within its own postmaster would find standby.signal and turn into a
		// copy while its process, and the agent's proofs for this run, seem to go on.
		{"restart_after_crash", "off"},
	}
}

// ManagedSettings are the names that a configuration must leave to the agent.
func ManagedSettings() []string {
	names := []string{"listen_addresses", "port", "unix_socket_directories", "config_file",
		"data_directory"}
	for _, s := range slices.Concat(FixedSettings(), RunSettings{}.Pairs()) {
		names = append(names, s.Name)
	}
	return names
}

func Format(settings []Setting) string {
	var b strings.Builder
	for _, s := range settings {
		fmt.Fprintf(&b, "%s = %s\n", s.Name, Quote(s.Value))
	}
	return b.String()
}

// Quote writes a value as configuration files, and PostgreSQL's replication commands, take it.
func Quote(value string) string {
	return "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`, "\t", `\t`, "\n", `\n`).Replace(value) + "'"
}

// ReceiverPrefix begins the name of every pair's receiver.
const ReceiverPrefix = "witness_"

// mirrorDigits are the end of a receiver's name that tells a pair's mirrors apart.
const mirrorDigits = 8

// ReceiverName is the application_name and the slot of the pair's mirror. The pair's id and the mirror's host are in
// it, so that no other receiver's word counts for the mirror's: also not that of a former mirror that still follows.
func ReceiverName(pair, mirror string) string {
	const most = 63 - 1 - mirrorDigits // NAMEDATALEN - 1, and what follows
	name := ReceiverPrefix + strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9':
			return r
		case r >= 'A' && r <= 'Z':
			return r - 'A' + 'a'
		default:
			return '_'
		}
	}, pair)
	sum := sha256.Sum256([]byte(mirror))
	return name[:min(len(name), most)] + "_" + hex.EncodeToString(sum[:])[:mirrorDigits]
}

// SamePair says whether two receivers are of mirrors of one pair. A name without a mirror in it, from an earlier
// release, counts as well.
func SamePair(a, b string) bool {
	pair := func(name string) string {
		i := strings.LastIndexByte(name, '_')
		if digits, err := hex.DecodeString(name[i+1:]); i > 0 && err == nil && len(digits) == mirrorDigits/2 {
			return name[:i]
		}
		return name
	}
	return pair(a) == pair(b)
}

// SlotsFile says how much log slots may keep. A server that the agent starts includes it before the administrator's
// configuration, which wins.
const SlotsFile = AgentDir + "/slots.conf"
