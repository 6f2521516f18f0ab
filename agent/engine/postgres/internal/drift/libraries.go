//go:build linux

package drift

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

// readLibraries lists the installed libraries, and those that the settings and databases need.
func (r *reader) readLibraries(ctx context.Context, run *postmaster.Run, dir string) {
	if dir == "" {
		return
	}
	dirs := []string{dir}
	for path := range strings.SplitSeq(r.d.Settings["dynamic_library_path"].Now, ":") {
		if filepath.IsAbs(path) {
			dirs = append(dirs, path)
		}
	}
	r.d.Installed = []string{}
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			if strings.HasSuffix(entry.Name(), ".so") {
				r.d.Installed = append(r.d.Installed, entry.Name())
			}
		}
	}
	var needs []Library
	add := func(file, of string) {
		if !slices.ContainsFunc(needs, func(n Library) bool { return n.File == file }) {
			needs = append(needs, Library{File: file, Of: of})
		}
	}
	for _, name := range []string{"shared_preload_libraries", "session_preload_libraries", "local_preload_libraries"} {
		for _, file := range librariesIn(r.d.Settings[name].Now) {
			add(file, name)
		}
	}
	for _, need := range r.detector.databaseLibraries(ctx, run, r.ask) {
		add(need.File, need.Of)
	}
	r.d.Needs = r.detector.withPackages(ctx, dirs, needs)
}

// librariesInterval limits how often databases are scanned for libraries, which takes a connection to each.
const librariesInterval = 10 * time.Minute

// databaseLibraries returns the libraries that functions in any database use.
func (c *Detector) databaseLibraries(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) []Library {
	known := &c.libraries
	if known.run == r.ID && clock.Now().Sub(known.at) < librariesInterval {
		return known.all
	}
	rows, err := ask(ctx, "select datname from pg_database where datallowconn and not datistemplate order by datname")
	if err != nil {
		return known.all
	}
	var all []Library
	for _, row := range rows {
		found, err := c.librariesOf(ctx, r, row.Text(0))
		if err != nil {
			c.Log.DebugContext(ctx, "could not list a database's libraries", "database", row.Text(0), "error", err)
			continue
		}
		all = append(all, found...)
	}
	known.run, known.at, known.all = r.ID, clock.Now(), all
	return all
}

func (c *Detector) librariesOf(ctx context.Context, r *postmaster.Run, database string) ([]Library, error) {
	rows, err := c.QueryIn(ctx, r, database, `select p.probin, coalesce(min(x.extname), '') from pg_proc p
		left join pg_depend d on d.classid = 'pg_proc'::regclass and d.objid = p.oid and d.deptype = 'e'
		left join pg_extension x on x.oid = d.refobjid
		where p.probin is not null group by p.probin order by p.probin`)
	if err != nil {
		return nil, err
	}
	var all []Library
	for _, row := range rows {
		of := "database " + database
		if extension := row.Text(1); extension != "" {
			of = fmt.Sprintf("extension %s in database %s", extension, database)
		}
		for _, file := range librariesIn(row.Text(0)) {
			if !filepath.IsAbs(file) {
				all = append(all, Library{File: file, Of: of})
			}
		}
	}
	return all, nil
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
