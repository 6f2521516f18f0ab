//go:build linux

package settings

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// loadTimeout bounds one attempt to load the libraries.
const loadTimeout = 10 * time.Second

// LoadablePreload returns a shared_preload_libraries without the pair's libraries that this host cannot load, or nil if
// the configured value will do. A package may have been removed since, or the data cloned to a host that never had it.
// The host's own libraries always stay. args start the server, which must be stopped.
func LoadablePreload(ctx context.Context, in *instance.Instance, args []string) []pgconf.Setting {
	shared, _ := (&Applier{Inst: in}).LoadShared() // Apply reports an error.
	former, isShared := shared[PreloadSetting]
	if !isShared {
		return nil
	}
	load := func(names []string) error {
		ctx, cancel := context.WithTimeout(ctx, loadTimeout)
		defer cancel()
		// To compute this value, PostgreSQL loads the libraries and exits.
		_, err := in.Output(ctx, "postgres", slices.Concat([]string{"-C", "shared_memory_size"}, args,
			[]string{"-c", PreloadSetting + "=" + strings.Join(names, ",")})...)
		if ctx.Err() != nil {
			return nil // A slow host is no reason to omit a library.
		}
		return err
	}
	want := parseLibraries(pgconf.ReadFiles(in.Path(pgconf.AutoConf))[PreloadSetting])
	own := parseLibraries(pgconf.ReadFiles(in.AdminFile())[PreloadSetting])
	if former != nil {
		own = parseLibraries(*former)
	}
	if load(want) == nil || load(own) != nil {
		return nil
	}
	var loadable []string
	for _, name := range want {
		if err := load(append(loadable, name)); err != nil && !slices.Contains(own, name) {
			in.Log.ErrorContext(ctx, "starting without a library of shared_preload_libraries; install it and restart",
				slog.String("library", name), slog.Any("error", err))
			continue
		}
		loadable = append(loadable, name)
	}
	return []pgconf.Setting{{Name: PreloadSetting, Value: strings.Join(loadable, ",")}}
}

// MissingPreload returns a library that the next start needs but would not find, or "". Only the host's own libraries
// count, because [LoadablePreload] omits the pair's. PostgreSQL cannot try to load them beside a running server.
func MissingPreload(in *instance.Instance, ask sqlconn.BoundQueryFunc) (string, error) {
	own, err := (&Applier{Inst: in}).ownPreload(ask)
	if err != nil || own == "" {
		return "", err
	}
	rows, err := ask(`select (select setting from pg_config where name = 'PKGLIBDIR'),
		coalesce((select setting from pg_file_settings where lower(name) = 'dynamic_library_path'
			order by seqno desc limit 1), current_setting('dynamic_library_path'))`)
	if err != nil {
		return "", err
	}
	mayExist := func(path string) bool {
		if path = strings.Replace(path, "$libdir", rows[0].Text(0), 1); !filepath.IsAbs(path) {
			path = in.Path(path)
		}
		_, err := os.Stat(path)
		return !errors.Is(err, fs.ErrNotExist)
	}
	for _, name := range parseLibraries(own) {
		paths := []string{name, name + ".so"}
		if !strings.Contains(name, "/") {
			for dir := range strings.SplitSeq(rows[0].Text(1), ":") {
				paths = append(paths, dir+"/"+name, dir+"/"+name+".so")
			}
		}
		if !slices.ContainsFunc(paths, mayExist) {
			return name, nil
		}
	}
	return "", nil
}
