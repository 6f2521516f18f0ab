package admin

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// minFailbackWindow leaves time for several attempts.
const minFailbackWindow = 10 * time.Minute

// changePreference returns the pair's preference with a new host, a new window, or both; nil leaves a value unchanged.
// Clearing the host also clears the window.
func changePreference(r pair.Record, host, windowText *string) (pair.Preference, *pair.Refusal) {
	p := r.Policy.Preference
	if host != nil {
		p.Host = pair.HostID(*host)
		if p.Host == "" {
			p.Window = ""
		} else if _, known := r.Host(p.Host); !known {
			return p, apierr.BadRequest("see witnessctl pair show "+r.Name, "%q is not a host of pair %s",
				limits.TruncateText(*host), r.Name)
		}
	}
	if windowText != nil {
		p.Window = *windowText
	}
	switch w, valid := protocol.ParseWindow(p.Window); {
	case p.Window == "":
	case p.Host == "":
		return p, apierr.BadRequest("add --prefer HOST", "a failback needs a preferred primary")
	case !valid || w.Length() < minFailbackWindow:
		return p, apierr.BadRequest(`use the form "daily 02:00-04:00" or "sat,sun 22:00-02:00", in UTC`,
			"%q is not a list of days with a time range of at least %.0f minutes",
			limits.TruncateText(p.Window), minFailbackWindow.Minutes())
	}
	return p, nil
}
