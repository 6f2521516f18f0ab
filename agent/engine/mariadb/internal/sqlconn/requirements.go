//go:build linux

package sqlconn

import (
	"context"
	"fmt"
)

// Requirements is what a server must have to use a copy of another's data.
type Requirements struct {
	PageSize string // innodb_page_size, in bytes
	// Plugins maps the active plugins on which tables may depend to their libraries. A built-in one has none.
	Plugins map[string]string
	// Libraries are those of all active plugins.
	Libraries []string
}

// Requirements returns those of the session's server. It needs no privilege.
func (s *Session) Requirements(ctx context.Context) (Requirements, error) {
	rows, err := s.Query(ctx, `select lower(plugin_name) as name, plugin_library as library,
		plugin_type in ('STORAGE ENGINE', 'DATA TYPE', 'FUNCTION', 'FTPARSER', 'ENCRYPTION') and plugin_library is not null
		or plugin_name like 'provider%' as needed, @@global.innodb_page_size as page_size
		from information_schema.plugins where plugin_status = 'ACTIVE'`)
	if err != nil {
		return Requirements{}, fmt.Errorf("list the plugins: %w", err)
	}
	r := Requirements{Plugins: map[string]string{}}
	for _, found := range rows {
		r.PageSize = found["page_size"]
		if found["needed"] == "1" {
			r.Plugins[found["name"]] = found["library"]
		}
		if found["library"] != "" {
			r.Libraries = append(r.Libraries, found["library"])
		}
	}
	return r, nil
}
