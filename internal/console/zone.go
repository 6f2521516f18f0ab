package console

import (
	"net/http"
	"time"
	_ "time/tzdata" // The node's image has no time zone files.
)

const (
	zoneCookie  = "witness-console-zone"
	zoneTimeout = 365 * 24 * time.Hour
)

// inBrowserZone returns the console with the time zone that the parameter tz selects, or selected earlier. An empty or
// unknown name selects the console's own zone.
func (c *Console) inBrowserZone(w http.ResponseWriter, r *http.Request) *Console {
	name := r.URL.Query().Get("tz")
	chosen := r.URL.Query().Has("tz")
	if cookie, err := r.Cookie(zoneCookie); err == nil && !chosen {
		name = cookie.Value
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "" {
		name = ""
		zone = c.options.Zone
	}
	if chosen {
		http.SetCookie(w, &http.Cookie{
			Name: zoneCookie, Value: name, Path: "/", MaxAge: int(zoneTimeout.Seconds()), HttpOnly: true,
			SameSite: http.SameSiteStrictMode,
		})
	}
	local := *c
	local.view.Zone = zone
	local.zoneName = name
	return &local
}

// formatTime formats a time with its zone.
func (c *Console) formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.In(c.view.Zone).Format("2006-01-02 15:04:05 MST")
}

// formatInstant is like formatTime, with milliseconds.
func (c *Console) formatInstant(t time.Time) string {
	return t.In(c.view.Zone).Format("2006-01-02 15:04:05.000 MST")
}
