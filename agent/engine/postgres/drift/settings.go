//go:build linux

package drift

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// exemptions lists what may differ. Every other row of pg_settings is compared, including the read-only ones that show
// pg_control, such as data_checksums and wal_segment_size.
func exemptions() hostdiff.Policy {
	const (
		identity = "cluster_name bonjour_name event_source application_name server_version server_version_num"
		// checkCertificates checks the TLS files, and the doctor the directories.
		paths = `hba_file ident_file hosts_file external_pid_file data_directory_mode ssl_cert_file ssl_key_file
			ssl_dh_params_file log_destination logging_collector log_directory log_filename log_file_mode log_rotation_*
			log_truncate_on_rotation syslog_*`
		role = `in_hot_standby transaction_read_only transaction_isolation transaction_deferrable hot_standby_feedback
			max_standby_*_delay`
		managed = "max_slot_wal_keep_size synchronized_standby_slots " + pgconf.TriggerFile
		memory  = `effective_cache_size autovacuum_work_mem logical_decoding_work_mem vacuum_buffer_usage_limit wal_buffers
			commit_timestamp_buffers subtransaction_buffers transaction_buffers multixact_*_buffers shared_memory_size*
			min_dynamic_shared_memory huge_page* num_os_semaphores`
		cpu = `max_parallel_*workers max_parallel_workers_per_gather autovacuum_max_*workers autovacuum_worker_slots
			timing_clock_source`
		disk = "*_io_concurrency io_* *_page_cost bgwriter_* *_flush_after max_wal_size min_wal_size wal_keep_size"
	)
	own := pgconf.ManagedSettings()
	for _, s := range pgconf.RecoverySettings() {
		own = append(own, s.Name)
	}
	for _, s := range pgconf.RequiredSettings() { // A standby never runs with less than its primary.
		own = append(own, s.Name)
	}
	return hostdiff.Policy{
		hostdiff.MayDiffer(identity, paths, role, managed, memory, cpu, disk), hostdiff.MayDiffer(own...),
		hostdiff.Size("shared_buffers", 1024, hostdiff.Unlimited),     // in blocks: 8 MB
		hostdiff.Size("temp_buffers", 1024, 512<<10),                  // in blocks: 8 MB to 4 GB
		hostdiff.Size("work_mem maintenance_work_mem", 1<<10, 64<<20), // in kB: 1 MB to 64 GB
		hostdiff.Size("max_stack_depth", 2048, hostdiff.Unlimited),    // in kB
	}
}

// newPolicy adds the differences that are critical between these hosts.
func newPolicy(serves, follows Description) hostdiff.Policy {
	unloaded := func(primary, mirror string) bool {
		return slices.ContainsFunc(serves.Needs, func(l Library) bool {
			return l.InDatabase && slices.Contains(librariesIn(primary), l.File) && !slices.Contains(librariesIn(mirror), l.File)
		})
	}
	uninstalled := func(_, mirror string) bool {
		return follows.Installed != nil && slices.ContainsFunc(librariesIn(mirror), func(file string) bool {
			return !slices.Contains(follows.Installed, file)
		})
	}
	policy := append(hostdiff.Policy{hostdiff.CertificateRule(certificateFile)}, exemptions()...)
	return append(policy,
		hostdiff.Critical("data_checksums", hostdiff.Always, "a former primary cannot be rewound, and needs a clone"),
		hostdiff.Critical("ssl", hostdiff.PrimaryIs("on"), "clients that require TLS would be refused"),
		hostdiff.Critical("wal_level", hostdiff.PrimaryIs("logical"), "logical replication would stop"),
		hostdiff.Critical("shared_preload_libraries", unloaded, "an installed extension would not be loaded"),
		hostdiff.Critical("session_preload_libraries local_preload_libraries", uninstalled,
			"sessions would fail to load a library that is not installed"),
	)
}

const certificateFile = "ssl_cert_file"

// offersTLS reports whether ssl is on in the server, by its own configuration or by the agent's.
func (d Description) offersTLS() bool {
	return d.Settings["ssl"].Now == "on" || d.Settings["ssl"].ByAgent
}

// asFacts converts a description. other is the partner's, and decides what both hosts have described.
func (d Description) asFacts(other Description) hostdiff.Host {
	h := hostdiff.Host{
		Name: d.Host, Version: d.Version, Accepted: d.Accepted, Settings: map[string]hostdiff.Setting{},
		Needs: map[string]string{},
	}
	for name, v := range d.Settings {
		theirs, known := other.Settings[name]
		switch {
		case !pgconf.PlainName(name): // Not a valid name, and unsafe in a command.
		case known && v.Digest != theirs.Digest: // An older agent hides settings that await a restart.
		case v.Digest:
			h.Settings[name] = hostdiff.Setting{Value: v.Now, Alias: v.Unmasked, Hidden: true}
		default:
			h.Settings[name] = hostdiff.Setting{Value: v.Now, Unit: v.suffix(), Alias: canonicalForm(name, v.Now)}
		}
	}
	if d.offersTLS() && other.offersTLS() {
		delete(h.Settings, "ssl")
		h.Settings[certificateFile] = hostdiff.Certificate(!d.Settings["ssl"].ByAgent)
	}
	for name := range other.Settings { // A custom setting is described only where it is set.
		if _, known := d.Settings[name]; !known && d.Settings != nil && isCustom(name) {
			h.Settings[name] = hostdiff.Setting{Hidden: true}
		}
	}
	if d.Installed != nil {
		h.Installed = map[string]hostdiff.Item{}
		for _, file := range d.Installed {
			h.Installed[file] = hostdiff.Item{Kind: hostdiff.KindLibrary}
		}
		for file, content := range d.Files {
			if other.Files != nil {
				h.Installed[file] = hostdiff.Item{Kind: hostdiff.KindFile, Content: content}
			}
		}
	}
	for _, need := range slices.Concat(d.Needs, d.NeededFiles) {
		h.Needs[need.File] = need.Of
	}
	return h
}

// isCustom reports whether a setting belongs to an extension or an application.
func isCustom(name string) bool { return strings.Contains(name, ".") }

// compareFacts compares the settings in effect, because a promotion does not restart the server, and the installed
// files. It returns at most one difference of each code.
func compareFacts(serves, follows Description) (all []Difference) {
	found := hostdiff.Compare(serves.asFacts(follows), follows.asFacts(serves), newPolicy(serves, follows))
	add := func(name string, kind *warning.Kind, list []hostdiff.Difference, remedy string) {
		if len(list) == 0 {
			return
		}
		d := Difference{
			Name: name, Code: kind.Code, What: hostdiff.Join(list), summary: hostdiff.Summarize(list), Host: follows.Host,
			remedy: remedy,
		}
		var restart bool
		d.command, restart = fixCommand(list, serves, follows)
		if restart {
			d.remedy += "; to make them equal, " + follows.thenRestart()
		} else if d.command != "" && kind == warning.SettingDiffers {
			d.remedy += "; this command gives " + follows.Host + " the values of " + serves.Host
		}
		all = append(all, d)
	}
	var tls, critical []hostdiff.Difference
	remedy := "make the hosts equal"
	tlsRemedy := "turn TLS on"
	for _, d := range found.Critical {
		switch d.Name {
		case "ssl": // It has had this code since before the others had one.
			tls = append(tls, d)
		case certificateFile:
			tls = append(tls, d)
			tlsRemedy = "set ssl_cert_file, ssl_key_file and ssl = on on " + follows.Host + " too, and reload"
		default:
			critical = append(critical, d)
		}
	}
	if slices.ContainsFunc(critical, func(d hostdiff.Difference) bool { return d.Name == "data_checksums" }) {
		remedy += ": stop the agent and the server of the host that lacks checksums, and run pg_checksums --enable " +
			"there; if that host is the primary, first switch over with --accept-warnings"
	}
	add("libraries", warning.LibraryMissing, found.Missing, "install on "+follows.Host+" what "+serves.Host+" has")
	add("TLS", warning.ClientsLockedOut, tls, tlsRemedy)
	add("incompatible settings", warning.SettingIncompatible, critical, remedy)
	add("settings and files", warning.SettingDiffers, found.Other, hostdiff.AcceptRemedy)
	return all
}

// fixCommand returns the command that gives the mirror the primary's packages and settings, as far as a command can,
// and whether a restart must follow it.
func fixCommand(list []hostdiff.Difference, serves, follows Description) (command string, restart bool) {
	var files, steps []string
	var changes []instance.Change
	for _, d := range list {
		want, isSetting := serves.Settings[d.Name]
		have := follows.Settings[d.Name]
		switch {
		case !isSetting:
			files = append(files, d.Name)
		case want.Digest, have.Digest, want.ReadOnly, have.ReadOnly:
		default:
			changes = append(changes, instance.Change{Name: d.Name, File: have.File, Value: want.Now + want.suffix()})
			restart = restart || want.Restart || have.Restart
			if strings.HasSuffix(d.Name, "_preload_libraries") {
				files = append(files, librariesIn(want.Now)...)
			}
		}
	}
	if len(changes) > 0 {
		steps = append(steps, follows.Place.SetAll(changes...), follows.Place.Reload())
	}
	var packages []string
	for _, need := range serves.Needs {
		if need.Package != "" && slices.Contains(files, need.File) && !slices.Contains(follows.Installed, need.File) {
			packages = append(packages, proc.ShellQuote(need.Package))
		}
	}
	slices.Sort(packages)
	if len(packages) > 0 {
		steps = slices.Insert(steps, 0, "apt-get install -y "+strings.Join(slices.Compact(packages), " "))
	}
	return strings.Join(steps, " && "), restart
}

// canonicalForm returns one spelling of a value that has several, and otherwise "".
func canonicalForm(name, value string) string {
	switch {
	case name == "timezone", name == "log_timezone":
		return canonicalZone(value)
	case name == "datestyle":
		return dateStyle(value)
	case strings.HasPrefix(name, "lc_"):
		return plainLocale(value)
	case strings.HasSuffix(name, "_preload_libraries"):
		return strings.Join(librariesIn(value), ",")
	default:
		return ""
	}
}

// canonicalZone maps the aliases of UTC to one name.
func canonicalZone(name string) string {
	switch name = strings.ToUpper(name); strings.TrimPrefix(name, "ETC/") {
	case "UTC", "UCT", "UNIVERSAL", "ZULU", "GMT", "GMT0", "GMT+0", "GMT-0", "GREENWICH":
		return "UTC"
	default:
		return name
	}
}

// suffix returns the unit to append in a configuration file. Block units such as "8kB" are not valid there.
func (v SettingValue) suffix() string {
	if v.Unit == "" || (v.Unit[0] >= '0' && v.Unit[0] <= '9') || v.Now == "-1" || v.Now == "0" {
		return ""
	}
	return v.Unit
}

// compareRequired reports the settings that the agent raises at start because the standby's value is below the
// primary's.
func compareRequired(serves, follows Description) (all []Difference) {
	for _, s := range pgconf.RequiredSettings() {
		want := serves.Settings[s.Name]
		have := follows.Settings[s.Name]
		need, err := strconv.Atoi(want.Now)
		own, errOwn := strconv.Atoi(cmp.Or(have.Next, have.Now))
		if err != nil || errOwn != nil || own >= need {
			continue
		}
		all = append(all, Difference{
			Name: s.Name, minor: true, command: follows.Place.Set(s.Name, have.File, want.Now), Host: follows.Host,
			What: fmt.Sprintf("%s is %d on %s and %d in the files of %s, which the agent starts with the higher one, %d: a "+
				"standby cannot run with a lower value than its primary", s.Name, need, serves.Host, own, follows.Host, need),
		})
	}
	return all
}

// waitForRestart returns the names of the settings that await a restart.
func (d Description) waitForRestart() []string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(d.Settings)) {
		if d.Settings[name].Pending {
			names = append(names, name)
		}
	}
	return names
}
