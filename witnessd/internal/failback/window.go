package failback

import (
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/witnessd/internal/apierr"
	"github.com/witnessd/witnessd/witnessd/internal/limits"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	day = 24 * time.Hour
	// minWindow leaves time for several attempts.
	minWindow = 10 * time.Minute
)

// window is a recurring period in UTC. The zero value is never open.
type window struct {
	days         [7]bool       // on which it opens, by time.Weekday
	from, length time.Duration // from counts from midnight
}

// parseWindow reads a text such as "daily 02:00-04:00" or "sat,sun 22:00-02:00".
func parseWindow(text string) (w window, ok bool) {
	days, hours, _ := strings.Cut(strings.ToLower(text), " ")
	weekdays := []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}
	if days == "daily" {
		days = strings.Join(weekdays, ",")
	}
	for name := range strings.SplitSeq(days, ",") {
		i := slices.Index(weekdays, name)
		if i < 0 || w.days[i] {
			return window{}, false
		}
		w.days[i] = true
	}
	from, to, _ := strings.Cut(hours, "-")
	opens, fromErr := time.Parse("15:04", from)
	closes, toErr := time.Parse("15:04", to)
	w.from, w.length = opens.Sub(opens.Truncate(day)), (closes.Sub(opens)+day)%day
	if fromErr != nil || toErr != nil || w.length < minWindow {
		return window{}, false
	}
	return w, true
}

// findOpening reports whether the window is open now, and if so, since when.
func (w window) findOpening(now time.Time) (since time.Time, open bool) {
	since = now.UTC().Add(-w.from).Truncate(day).Add(w.from)
	return since, w.days[since.Weekday()] && now.Sub(since) < w.length
}

// ChangePreference returns the pair's preference with a new host, a new window, or both; nil leaves a value unchanged.
// Clearing the host also clears the window.
func ChangePreference(r pair.Record, host, windowText *string) (pair.Preference, *pair.Refusal) {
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
	switch _, valid := parseWindow(p.Window); {
	case p.Window == "":
	case p.Host == "":
		return p, apierr.BadRequest("add --prefer HOST", "a failback needs a preferred primary")
	case !valid:
		return p, apierr.BadRequest(`use the form "daily 02:00-04:00" or "sat,sun 22:00-02:00", in UTC`,
			"%q is not a list of days with a time range of at least %.0f minutes",
			limits.TruncateText(p.Window), minWindow.Minutes())
	}
	return p, nil
}
