//go:build linux

package postgres

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// libraries finds what is installed here, and what the settings and the databases need.
func (r *reader) libraries(ctx context.Context, run *run, dir string) {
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
	var needs []library
	add := func(file, of string) {
		if !slices.ContainsFunc(needs, func(n library) bool { return n.File == file }) {
			needs = append(needs, library{File: file, Of: of})
		}
	}
	for _, name := range []string{"shared_preload_libraries", "session_preload_libraries", "local_preload_libraries"} {
		for _, file := range librariesIn(r.d.Settings[name].Now) {
			add(file, name)
		}
	}
	for _, need := range r.engine.databaseLibraries(ctx, run, r.ask) {
		add(need.File, need.Of)
	}
	r.d.Needs = r.engine.compared.withPackages(ctx, dirs, needs)
}

// librariesEvery is how often each database is asked which libraries it needs, which takes a connection to each.
const librariesEvery = 10 * time.Minute

// databaseLibraries are those that functions in any database are in.
func (e *Engine) databaseLibraries(ctx context.Context, r *run, ask asker) []library {
	known := &e.compared.libraries
	if known.run == r.ID && now().Sub(known.at) < librariesEvery {
		return known.all
	}
	rows, err := ask(ctx, "select datname from pg_database where datallowconn and not datistemplate order by datname")
	if err != nil {
		return known.all
	}
	var all []library
	for _, row := range rows {
		found, err := e.librariesOf(ctx, r, row.text(0))
		if err != nil {
			e.log.DebugContext(ctx, "could not list a database's libraries", "database", row.text(0), "error", err)
			continue
		}
		all = append(all, found...)
	}
	known.run, known.at, known.all = r.ID, now(), all
	return all
}

// queryIn runs one short query in another database, over a connection of its own.
func (e *Engine) queryIn(ctx context.Context, r *run, database, sql string) ([]values, error) {
	beside := &Engine{cfg: e.cfg, user: e.user, log: e.log}
	beside.cfg.Database = database
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := beside.dialLocal(ctx, r, agentName, nil)
	if err != nil {
		return nil, err
	}
	defer closeConn(ctx, conn)
	return query(ctx, conn, sql)
}

func (e *Engine) librariesOf(ctx context.Context, r *run, database string) ([]library, error) {
	rows, err := e.queryIn(ctx, r, database, `select p.probin, coalesce(min(x.extname), '') from pg_proc p
		left join pg_depend d on d.classid = 'pg_proc'::regclass and d.objid = p.oid and d.deptype = 'e'
		left join pg_extension x on x.oid = d.refobjid
		where p.probin is not null group by p.probin order by p.probin`)
	if err != nil {
		return nil, err
	}
	var all []library
	for _, row := range rows {
		of := "database " + database
		if extension := row.text(1); extension != "" {
			of = fmt.Sprintf("extension %s in database %s", extension, database)
		}
		for _, file := range librariesIn(row.text(0)) {
			if !filepath.IsAbs(file) {
				all = append(all, library{File: file, Of: of})
			}
		}
	}
	return all, nil
}

// withPackages names the Debian packages that have brought the libraries.
func (c *comparison) withPackages(ctx context.Context, dirs []string, needs []library) []library {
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
			c.packages[need.File] += "" // Asked for once, also if it is nobody's.
		}
		// It fails if one is nobody's, and tells of the others all the same; elsewhere than on Debian it is not there.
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
