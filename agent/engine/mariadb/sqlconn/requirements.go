//go:build linux

package sqlconn

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
)

// Requirements is what a server must have to use a copy of another's data.
type Requirements struct {
	// Format has the settings that are fixed when the data is created, by name.
	Format Row
	// SystemFiles is innodb_data_file_path.
	SystemFiles string
	// Plugins are the active ones on which tables may depend, except for those that are built in.
	Plugins []string
	// Libraries are those of all active plugins.
	Libraries []string
}

// Requirements returns those of the session's server. It needs no privilege.
func (s *Session) Requirements(ctx context.Context) (Requirements, error) {
	format, errFormat := s.QueryRow(ctx, `select @@global.innodb_page_size as innodb_page_size,
		@@global.aria_block_size as aria_block_size, @@global.innodb_data_file_path as files`)
	plugins, errPlugins := s.Query(ctx, `select lower(plugin_name) as name, plugin_library as library,
		plugin_type in ('STORAGE ENGINE', 'DATA TYPE', 'FUNCTION', 'FTPARSER', 'ENCRYPTION') or plugin_name like 'provider%'
		as needed from information_schema.plugins where plugin_status = 'ACTIVE' and plugin_library is not null order by 2`)
	if err := cmp.Or(errFormat, errPlugins); err != nil {
		return Requirements{}, fmt.Errorf("read the server's plugins and format: %w", err)
	}
	r := Requirements{Format: format, SystemFiles: format["files"]}
	delete(format, "files")
	for _, found := range plugins {
		r.Libraries = append(r.Libraries, found["library"])
		if found["needed"] == "1" {
			r.Plugins = append(r.Plugins, found["name"])
		}
	}
	r.Libraries = slices.Compact(r.Libraries)
	return r, nil
}

// CheckMeets fails unless a server with r could use the primary's data.
func (r Requirements) CheckMeets(primary Requirements) error {
	for _, name := range slices.Sorted(maps.Keys(primary.Format)) {
		if r.Format[name] != primary.Format[name] {
			return fmt.Errorf("%s must be %s, as on the primary", name, primary.Format[name])
		}
	}
	for _, name := range primary.Plugins {
		if !slices.Contains(r.Plugins, name) {
			return fmt.Errorf("this server lacks the plugin %s, which the primary has", name)
		}
	}
	return nil
}
