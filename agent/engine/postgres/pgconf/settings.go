package pgconf

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// AutoConf is the file that ALTER SYSTEM writes. It overrides every other file.
const AutoConf = "postgresql.auto.conf"

// PlainName reports whether s needs no quoting in a configuration file.
func PlainName(s string) bool {
	return s != "" && strings.Trim(strings.ToLower(s), "abcdefghijklmnopqrstuvwxyz0123456789_.") == ""
}

// WholeNumber parses an integer setting, and returns -1 if it is invalid.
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

// HeldFor returns a synchronous_standby_names that only the named receiver satisfies.
func HeldFor(receiver string) string { return `FIRST 1 ("` + receiver + `")` }

// ReceiverIn is the inverse of HeldFor. It returns "" for any other value.
func ReceiverIn(commits string) string {
	receiver := strings.TrimSuffix(strings.TrimPrefix(commits, `FIRST 1 ("`), `")`)
	if commits != HeldFor(receiver) || !strings.HasPrefix(receiver, ReceiverPrefix) {
		return ""
	}
	return receiver
}

// RunSettings are the settings that change while a server runs. The agent always starts it with HeldForNobody.
type RunSettings struct {
	Commits  string // synchronous_standby_names
	Upstream string // primary_conninfo
	Slot     string // primary_slot_name
	// Logical makes logical consumers wait as commits do, in the versions that can.
	Logical []Setting
}

// Pairs returns the values with their PostgreSQL names, synchronous_standby_names first.
func (s RunSettings) Pairs() []Setting {
	return []Setting{
		{"synchronous_standby_names", s.Commits},
		{"primary_conninfo", s.Upstream},
		{"primary_slot_name", s.Slot},
	}
}

// Setting is a configuration parameter and its value.
type Setting struct{ Name, Value string }

// DefaultSettings returns the agent's defaults, which the administrator's configuration overrides.
func DefaultSettings() []Setting {
	return []Setting{
		{"wal_keep_size", "256MB"},
		{"wal_receiver_timeout", "5s"},
		{"wal_retrieve_retry_interval", "200ms"},
		{"tcp_keepalives_idle", "5"},
		{"tcp_keepalives_interval", "2"},
		{"tcp_keepalives_count", "3"},
	}
}

// FixedSettings returns the settings that apply to every start. The agent repeats them on the command line, where ALTER
// SYSTEM cannot override them.
func FixedSettings() []Setting {
	return []Setting{
		{"hot_standby", "on"},
		// pg_rewind needs this or data checksums.
		{"wal_log_hints", "on"},
		{"recovery_target_timeline", "latest"},
		// A backend crash stops the server, so that the witness decides who continues. A restart within the same postmaster
		// would find standby.signal and become a standby, while the agent's proofs for this run still appeared valid.
		{"restart_after_crash", "off"},
	}
}

// ManagedSettings returns the names that a configuration must leave to the agent.
func ManagedSettings() []string {
	names := []string{"listen_addresses", "port", "unix_socket_directories", "config_file",
		"data_directory"}
	for _, s := range slices.Concat(FixedSettings(), RunSettings{}.Pairs()) {
		names = append(names, s.Name)
	}
	return names
}

// Format returns settings as lines of a configuration file.
func Format(settings []Setting) string {
	var b strings.Builder
	for _, s := range settings {
		fmt.Fprintf(&b, "%s = %s\n", s.Name, Quote(s.Value))
	}
	return b.String()
}

// Quote quotes a value for a configuration file or a replication command.
func Quote(value string) string {
	return "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`, "\t", `\t`, "\n", `\n`).Replace(value) + "'"
}

// ReceiverPrefix begins the name of every pair's receiver.
const ReceiverPrefix = "witness_"

// mirrorDigits is the length of the name suffix that distinguishes a pair's mirrors.
const mirrorDigits = 8

// ReceiverName returns the mirror's application_name and slot name. It encodes the pair and the host, so that no other
// receiver, including a former mirror, can acknowledge commits.
func ReceiverName(pair, mirror string) string {
	const most = 63 - 1 - mirrorDigits // NAMEDATALEN - 1, less the suffix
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

// SamePair reports whether two receiver names belong to the same pair. It accepts names from earlier releases,
// which lack the mirror suffix.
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

// SlotsFile sets the agent's max_slot_wal_keep_size, so that an absent mirror's slot does not fill the primary's disk.
const SlotsFile = AgentDir + "/slots.conf"

// IncludeSlots is the line with which another file in AgentDir includes SlotsFile.
const IncludeSlots = "include_if_exists 'slots.conf'\n"
