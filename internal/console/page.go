package console

import (
	"bytes"
	"cmp"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

//go:embed templates static
var files embed.FS

// page is the input of a template: the common layout fields and the page's own data.
type page struct {
	Template string // its name
	Title    string
	Status   int // 0: 200
	Data     any
	events   []*witnessv1.Event // may hold the outcome of a change; see confirmChange

	// Set by renderPage.
	Witness string // its name
	Zone    string // the browser's choice, if any
	Receipt table.Cell
	Screens []navItem
	Down    int
	Healthy bool   // all pairs and clusters are known to be up
	Old     string // the stale data warning; empty if the data is current
	Warning string
	At      string
	Changes bool // actions are offered
	Token   string
}

// navItem is an entry of the navigation bar.
type navItem struct {
	Name, Path string
	Here       bool
}

// notFoundError results in status 404.
type notFoundError struct{ text string }

func (m *notFoundError) Error() string { return m.text }

type pages map[string]*template.Template

// parsePages parses the template of each page. They are embedded, so an error is a bug and panics.
func parsePages(class func(table.Style) string) pages {
	names, err := files.ReadDir("templates")
	if err != nil {
		panic(err)
	}
	all := pages{}
	for _, f := range names {
		name := strings.TrimSuffix(f.Name(), path.Ext(f.Name()))
		if name == "layout" || name == "drawings" {
			continue
		}
		all[name] = template.Must(template.New("layout.html").Funcs(templateFuncs(class)).
			ParseFS(files, "templates/layout.html", "templates/drawings.html", "templates/"+f.Name()))
	}
	return all
}

func templateFuncs(class func(table.Style) string) template.FuncMap {
	return template.FuncMap{
		"class":       class,
		"count":       formatCount,
		"pairs":       func(n int) string { return plural(n, "pair", "pairs") },
		"campaigns":   func(n int) string { return plural(n, "campaign", "campaigns") },
		"clusters":    func(n int) string { return plural(n, "cluster", "clusters") },
		"plural":      plural,
		"capitalize":  capitalize,
		"clean":       table.Clean,
		"anyReplicas": anyReplicas,
	}
}

// trustedClass is like cssClass, but shows nothing in green while the data is stale or the witness has no quorum.
func (c *Console) trustedClass(s table.Style) string {
	if s == table.Good && !c.cachedSnapshot().isTrusted() {
		return cssClass(table.Faint)
	}
	return cssClass(s)
}

// cssClass returns the class of a style; see static/console.css.
func cssClass(s table.Style) string {
	switch s {
	case table.Strong:
		return "strong"
	case table.Faint:
		return "faint"
	case table.Good:
		return "good"
	case table.Warn:
		return "warn"
	case table.Bad:
		return "bad"
	default:
		return "plain"
	}
}

// formatCount adds thousands separators.
func formatCount(n int) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return formatCount(n) + " " + many
}

// noLeaderPage replaces a page that only a leader can provide.
func noLeaderPage(title string) page {
	return page{Template: "error", Title: title, Status: http.StatusBadGateway,
		Data: "The witness has no leader, so campaigns wait and nothing can be changed. " +
			"Bring back a majority of the nodes listed on the Witness page."}
}

// pageHandler returns a handler that renders a page or its error.
func (c *Console) pageHandler(compose func(*http.Request) (page, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		p, err := compose(r)
		if err != nil {
			p = page{Template: "error", Title: "Page unavailable", Status: http.StatusBadGateway, Data: errorText(err)}
			if _, ok := errors.AsType[*notFoundError](err); ok {
				p.Status = http.StatusNotFound
			}
		}
		c.renderPage(w, r, p)
	}
}

func (c *Console) renderPage(w http.ResponseWriter, r *http.Request, p page) {
	now, _ := c.subscribe()
	for _, s := range []navItem{
		{Name: "Overview", Path: "/"}, {Name: "Pairs", Path: "/pairs"}, {Name: "Clusters", Path: "/clusters"},
		{Name: "Hosts", Path: "/hosts"}, {Name: "Campaigns", Path: "/campaigns"}, {Name: "Witness", Path: "/witness"},
		{Name: "Incidents", Path: "/incidents"},
	} {
		if s.Path == "/clusters" && !now.hasClusters() {
			continue
		}
		s.Here = s.Path == r.URL.Path || (s.Path != "/" && strings.HasPrefix(r.URL.Path, s.Path+"/"))
		p.Screens = append(p.Screens, s)
	}
	p.Down = len(now.filterPairs((*entry).Down)) + len(now.filterClusters(view.Cluster.Down))
	p.Healthy = p.Down == 0 && now.isTrusted() && now.knowsClusters()
	p.Old, p.At = c.staleWarning(now), c.formatTime(now.asOf.GetAt().AsTime())
	if now.asOf == nil {
		p.At = ""
	}
	p.Witness = c.witnessName(now)
	p.Zone = c.zoneName
	p.Warning = c.options.Warning
	p.Receipt = c.confirmChange(r, p.events)
	p.Changes = c.options.By != "" && now.isTrusted()
	p.Token = c.guard.token
	var b bytes.Buffer
	if err := c.pages[p.Template].Execute(&b, p); err != nil {
		http.Error(w, "render the page: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	if p.Status != 0 {
		w.WriteHeader(p.Status)
	}
	_, _ = w.Write(b.Bytes()) // fails only if the client has disconnected
}

// staleWarning explains why a snapshot may be out of date, or returns "" if it is current.
func (c *Console) staleWarning(p *snapshot) string {
	switch {
	case p.asOf == nil && p.streamError == "":
		return "No response from the witness yet."
	case p.asOf == nil:
		return "No response from the witness: " + p.streamError
	case p.asOf.GetStale():
		return "The witness has no leader: this is one node's stored state, without host reports. " +
			"Nothing can fail over or be changed."
	case p.isOutdated():
		text := "No update for " + view.Duration(clock.Since(p.received)) + ": the data is stale."
		if p.streamError != "" {
			text += " " + p.streamError
		}
		return text
	default:
		return ""
	}
}

// defaultName is what witnessctl witness init calls a witness that was given no name.
const defaultName = "house"

// witnessName returns the witness's name. One without certificates or a name of its own is known by its nodes.
func (c *Console) witnessName(p *snapshot) string {
	if name := c.options.Name; name != "" && name != defaultName {
		return name
	}
	var nodes []string
	for _, n := range p.status.GetNodes() {
		nodes = append(nodes, n.GetId())
	}
	return cmp.Or(strings.Join(nodes, ", "), "witness")
}

// capitalize converts a terminal's column title or an event's kind to sentence case.
func capitalize(text string) string {
	words := strings.Fields(strings.ReplaceAll(text, "_", " "))
	for i, word := range words {
		if !slices.Contains([]string{"API", "ID", "RTO", "RPO"}, word) {
			words[i] = strings.ToLower(word)
		}
	}
	text = strings.Join(words, " ")
	_, size := utf8.DecodeRuneInString(text)
	return strings.ToUpper(text[:size]) + text[size:]
}
