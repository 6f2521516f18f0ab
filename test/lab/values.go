package lab

import (
	"math"
	"regexp"
	"slices"
	"strings"
)

// threadCounts matches the MariaDB settings for which a server starts that many threads, some only once it replicates,
// where a server without a partner cannot find it out. Thousands of threads would starve every other trial.
var threadCounts = regexp.MustCompile(`^(slave_parallel_(threads|workers)|thread_pool_size|innodb_encryption_threads)$`)

const maxThreads = "64"

// Extremes returns every choice, or the extremes of a number. They need a sandbox that limits memory and files.
func (s ServerSetting) Extremes() []string {
	if s.Max == "" {
		return s.Choices
	}
	values := []string{s.Min, s.Max}
	if threadCounts.MatchString(s.Name) {
		values[1] = maxThreads
	}
	// Where the default is the minimum and means "off", the real extreme is the smallest value that is on.
	if low := parseNumber(s.Min); low <= 0 && low == parseNumber(s.Current) && parseNumber(s.Max) > 1 {
		values = append(values, "1")
	}
	return slices.Compact(values)
}

// large returns the largest number that is known not to exhaust the test machine, whatever its unit.
func (s ServerSetting) large() float64 { return max(4*parseNumber(s.Current), 16) }

// Substitute returns a large value to try instead of a maximum with which no server runs on the test machine.
func (s ServerSetting) Substitute(unusable string) (string, bool) {
	if unusable != s.Max || s.large() >= parseNumber(s.Max) || s.large() <= parseNumber(s.Min) {
		return "", false
	}
	return formatNumber(s.large()), true
}

// needsSandbox holds the settings with a value that outlasts a killed server, or takes reserved memory.
var needsSandbox = []string{
	"shared_memory_type", "dynamic_shared_memory_type", "huge_pages", "large_pages", "core_file",
	"innodb_max_purge_lag_wait", // Setting it changes nothing: the statement waits for the purge.
}

// MissingSettings is the value that names an object which does not exist. A server's error then has it instead of the
// setting.
const MissingSettings = "no_such_object"

// texts holds values for free text. Any other text may be a path, an address or a command, so it is never changed.
var texts = map[string][]string{
	"timezone": {"Asia/Kathmandu"}, "log_timezone": {"Asia/Kathmandu"}, "datestyle": {"German"},
	"search_path": {"pg_catalog"}, "lc_monetary": {"C"}, "lc_numeric": {"C"}, "lc_time": {"C"},
	"default_text_search_config": {"pg_catalog.german"}, "default_tablespace": {MissingSettings},
	"cluster_name":             {"other"},
	"shared_preload_libraries": {"pg_stat_statements", MissingSettings}, "session_preload_libraries": {MissingSettings},
	"log_line_prefix": {""}, "recovery_target_name": {"before"}, "synchronous_standby_names": {"reports"},

	"time_zone": {"+05:45"}, "lc_time_names": {"de_DE"}, "lc_messages": {"de_DE"}, "character_set_server": {"latin2"},
	"collation_server": {"utf8mb4_bin"}, "default_storage_engine": {"MyISAM"}, "enforce_storage_engine": {"Aria"},
	"replicate_ignore_db": {"app"}, "replicate_wild_do_table": {"other.%"}, "init_connect": {MissingSettings},
}

// Alternatives returns values other than the current one that are safe to try without a sandbox.
func (s ServerSetting) Alternatives() []string {
	values := slices.Clone(s.Choices)
	switch {
	case s.Excluded == ExcludedText:
		values = slices.Clone(texts[s.Name])
	case s.Excluded != "" || slices.Contains(needsSandbox, s.Name):
		return nil
	case s.Max != "":
		low, current, high := parseNumber(s.Min), parseNumber(s.Current), parseNumber(s.Max)
		values = []string{s.Min}
		for _, n := range []float64{1, math.Floor(current / 2), 2 * current, s.large()} {
			if low < n && n < high {
				values = append(values, formatNumber(n))
			}
		}
		if high <= s.large() {
			values = append(values, s.Max)
		}
		values = slices.DeleteFunc(values, func(v string) bool { return parseNumber(v) == current })
	}
	slices.Sort(values)
	return slices.DeleteFunc(slices.Compact(values), func(v string) bool { return strings.EqualFold(v, s.Current) })
}
