//go:build linux

package drift

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// readFiles lists the files that the server could load, and those that the settings and databases need.
func (r *reader) readFiles(ctx context.Context, run *postmaster.Run, libDir, shareDir string) error {
	if libDir == "" {
		return nil
	}
	dirs := append([]string{libDir}, absolutePaths(r.d.Settings["dynamic_library_path"].Now)...)
	var preloads []Library
	for _, name := range []string{"shared_preload_libraries", "session_preload_libraries", "local_preload_libraries"} {
		for _, file := range librariesIn(r.d.Settings[name].Now) {
			preloads = append(preloads, Library{File: file, Of: name})
		}
	}
	c := r.detector
	partner, _ := partnerDescription(c.currentPartner())
	named := slices.Concat(preloads, c.databaseNeeds(), partner.Needs, partner.NeededFiles)
	err := c.User.Do(func() error { // A file that the server may not read is as good as missing.
		r.listLibraries(dirs, named)
		r.listSharedFiles(shareDir)
		return nil
	})
	if err != nil {
		return err
	}
	c.scanDatabases(ctx, run, r.ask, installedFilesDiffer(*r.d, partner))
	seen := map[string]bool{}
	for _, need := range append(c.databaseNeeds(), preloads...) {
		switch {
		case seen[need.File]:
		case !strings.HasSuffix(need.File, ".so"), need.InDatabase && filepath.IsAbs(need.File):
			r.d.NeededFiles = append(r.d.NeededFiles, need)
		default:
			r.d.Needs = append(r.d.Needs, need)
		}
		seen[need.File] = true
	}
	r.d.Needs = c.withPackages(ctx, dirs, r.d.Needs)
	return nil
}

// listLibraries lists the libraries in dirs, and those among named that have a path and exist.
func (r *reader) listLibraries(dirs []string, named []Library) {
	all := hostdiff.Libraries(os.DirFS(filepath.Join(dirs[0], "plugins"))) // for local_preload_libraries
	for _, dir := range dirs {
		all = append(all, hostdiff.Libraries(os.DirFS(dir))...)
	}
	for _, l := range named {
		path := l.File
		if !filepath.IsAbs(path) {
			path = filepath.Join(dirs[0], path)
		}
		if strings.Contains(l.File, "/") && hostdiff.HasLibrary(os.DirFS(filepath.Dir(path)), filepath.Base(path)) {
			all = append(all, l.File)
		}
	}
	slices.Sort(all)
	r.d.Installed = append([]string{}, slices.Compact(all)...)
}

// listSharedFiles lists the extensions' control files and the text search files.
func (r *reader) listSharedFiles(shareDir string) {
	r.d.Files = map[string]string{}
	add := func(path, pattern string) {
		dir := os.DirFS(path)
		names, _ := fs.Glob(dir, pattern) // The pattern is valid.
		for _, name := range names {
			if content, readable := hostdiff.FileContent(dir, name, ""); readable {
				r.d.Files[name] = content
			}
		}
	}
	add(filepath.Join(shareDir, "tsearch_data"), "*")
	for _, dir := range append(absolutePaths(r.d.Settings["extension_control_path"].Now), shareDir) {
		add(filepath.Join(dir, "extension"), "*.control")
	}
}

// absolutePaths returns the directories of a search path, without placeholders such as $libdir.
func absolutePaths(path string) []string {
	return slices.DeleteFunc(strings.Split(path, ":"), func(dir string) bool { return !filepath.IsAbs(dir) })
}

// librariesIn returns the files that a list of libraries names.
func librariesIn(list string) []string {
	var files []string
	for item := range strings.SplitSeq(list, ",") {
		item = strings.TrimPrefix(strings.Trim(item, ` "`), "$libdir/")
		if item != "" {
			files = append(files, strings.TrimSuffix(item, ".so")+".so")
		}
	}
	return files
}

// installedFilesDiffer reports whether one host has a file that the other lacks.
func installedFilesDiffer(own, partner Description) bool {
	return (partner.Installed != nil && !slices.Equal(own.Installed, partner.Installed)) ||
		(partner.Files != nil && !maps.EqualFunc(own.Files, partner.Files, func(_, _ string) bool { return true }))
}

const (
	// scanInterval is how often a database is scanned while both hosts have the same files, so that nothing depends on
	// the result. A scan takes a connection.
	scanInterval = 10 * time.Minute
	// scanTimeout ends the repeated scans of one round of checks. The next round continues with the other databases.
	scanTimeout = 250 * time.Millisecond
)

// databaseScan holds the files that one database needs.
type databaseScan struct {
	at    time.Time
	needs []Library
}

// scanDatabases scans new databases and those that are due. If urgent, all are due.
func (c *Detector) scanDatabases(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc, urgent bool) {
	names, err := sqlconn.Column(ask(ctx, "select datname from pg_database where datallowconn and not datistemplate"))
	if err != nil {
		return
	}
	scans := make(map[string]databaseScan, len(names))
	for _, name := range names {
		scans[name] = c.scans[name]
	}
	c.scans = scans
	slices.SortFunc(names, func(a, b string) int { return scans[a].at.Compare(scans[b].at) })
	began := clock.Now()
	for _, name := range names {
		scan := scans[name]
		due := (urgent || began.Sub(scan.at) >= scanInterval) && clock.Since(began) < scanTimeout
		if (!due && !scan.at.IsZero()) || ctx.Err() != nil {
			return
		}
		if needs, err := c.needsOf(ctx, r, name); err != nil {
			c.Log.DebugContext(ctx, "could not list a database's libraries", "database", name, "error", err)
		} else {
			scan.needs = needs
		}
		scan.at = clock.Now()
		scans[name] = scan
	}
}

// databaseNeeds returns the result of the latest scans.
func (c *Detector) databaseNeeds() (all []Library) {
	for _, name := range slices.Sorted(maps.Keys(c.scans)) {
		all = append(all, c.scans[name].needs...)
	}
	return all
}

// needsQuery lists the libraries of functions, and the files that the options of text search dictionaries name. The
// option dictfile has two possible suffixes; a file that neither host has is not reported.
const needsQuery = `select true, p.probin, coalesce('extension ' || min(x.extname) || ' in ', '') from pg_proc p
		left join pg_depend d on d.classid = 'pg_proc'::regclass and d.objid = p.oid and d.deptype = 'e'
		left join pg_extension x on x.oid = d.refobjid
		where p.probin is not null group by p.probin
	union all select false, m[2] || suffix, 'dictionary ' || dictname || ' in '
		from pg_ts_dict, regexp_matches(dictinitoption, '(\w+)"? = ''([^'']*)''', 'g') m,
			(values ('stopwords', '.stop'), ('dictfile', '.dict'), ('dictfile', '.ths'), ('afffile', '.affix'),
				('synonyms', '.syn'), ('rules', '.rules')) kinds (option, suffix)
		where lower(m[1]) = option
	order by 2, 3`

func (c *Detector) needsOf(ctx context.Context, r *postmaster.Run, database string) (all []Library, err error) {
	rows, err := c.QueryIn(ctx, r, database, needsQuery)
	for _, row := range rows {
		files := []string{row.Text(1)}
		if row.Bool(0) {
			files = librariesIn(row.Text(1))
		}
		for _, file := range files {
			all = append(all, Library{File: file, Of: row.Text(2) + "database " + database, InDatabase: true})
		}
	}
	return all, err
}

// withPackages fills in the Debian package of each library.
func (c *Detector) withPackages(ctx context.Context, dirs []string, needs []Library) []Library {
	var ask []string
	for _, need := range needs {
		if _, known := c.packages[need.File]; !known {
			for _, dir := range dirs {
				ask = append(ask, filepath.Join(dir, need.File))
			}
		}
	}
	if len(ask) > 0 {
		if c.packages == nil {
			c.packages = map[string]string{}
		}
		for _, need := range needs {
			c.packages[need.File] += "" // Look it up only once, even if no package owns it.
		}
		// dpkg-query fails if a file has no package, but still lists the others. Only Debian has it.
		out, _ := exec.CommandContext(ctx, "dpkg-query", append([]string{"-S"}, ask...)...).Output()
		for line := range strings.Lines(string(out)) {
			if name, path, ok := strings.Cut(strings.TrimSpace(line), ": "); ok {
				name, _, _ = strings.Cut(name, ",")
				name, _, _ = strings.Cut(name, ":")
				c.packages[filepath.Base(path)] = name
			}
		}
	}
	for i := range needs {
		needs[i].Package = c.packages[needs[i].File]
	}
	return needs
}
