package console

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

//go:embed templates static
var files embed.FS

// page is one screen: what is the same on all of them, and its own data.
type page struct {
	Template string // its name
	Title    string
	Status   int // 0: 200
	Data     any

	// Filled in by serves.
	Screens []screen
	Down    int
	Well    bool   // nothing is down, and that is known
	Old     string // why what is shown may not be the present; empty: it is
	Warning string
	At      string
	Changes bool // may be asked for here
	Token   string
}

// screen is an entry of the navigation.
type screen struct {
	Name, Path string
	Here       bool
}

// missing is an error about something that is not there.
type missing struct{ text string }

func (m *missing) Error() string { return m.text }

type pages map[string]*template.Template

// parsePages makes a template for each screen. They are a part of the program: one that does not parse is its fault.
func parsePages(class func(table.Style) string) pages {
	names, err := files.ReadDir("templates")
	if err != nil {
		panic(err)
	}
	all := pages{}
	for _, f := range names {
		name := strings.TrimSuffix(f.Name(), path.Ext(f.Name()))
		if name == "layout" {
			continue
		}
		all[name] = template.Must(template.New("layout.html").Funcs(functions(class)).
			ParseFS(files, "templates/layout.html", "templates/"+f.Name()))
	}
	return all
}

func functions(class func(table.Style) string) template.FuncMap {
	return template.FuncMap{
		"look":      class,
		"count":     count,
		"pairs":     func(n int) string { return plural(n, "pair", "pairs") },
		"campaigns": func(n int) string { return plural(n, "campaign", "campaigns") },
		"clean":     table.Clean,
	}
}

// class is look, but nothing is green while the picture is old or the witness has no quorum.
func (c *Console) class(s table.Style) string {
	if s == table.Good && !c.recent().trusted() {
		return look(table.Faint)
	}
	return look(s)
}

// look is the class of a style, see static/console.css.
func look(s table.Style) string {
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

// count writes a number as people read it.
func count(n int) string {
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
	return count(n) + " " + many
}

// serves makes an answer of a page.
func (c *Console) serves(compose func(*http.Request) (page, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		p, err := compose(r)
		if err != nil {
			p = page{Template: "error", Title: "Not shown", Status: http.StatusBadGateway, Data: why(err)}
			if _, ok := errors.AsType[*missing](err); ok {
				p.Status = http.StatusNotFound
			}
		}
		c.write(w, r, p)
	}
}

func (c *Console) write(w http.ResponseWriter, r *http.Request, p page) {
	now, _ := c.latest()
	for _, s := range []screen{
		{Name: "Now", Path: "/"}, {Name: "Pairs", Path: "/pairs"}, {Name: "Hosts", Path: "/hosts"},
		{Name: "Campaigns", Path: "/campaigns"}, {Name: "Witness", Path: "/witness"},
		{Name: "Incidents", Path: "/incidents"},
	} {
		s.Here = s.Path == r.URL.Path || s.Path != "/" && strings.HasPrefix(r.URL.Path, s.Path+"/")
		p.Screens = append(p.Screens, s)
	}
	p.Down = len(now.which((*entry).Down))
	p.Well = p.Down == 0 && now.trusted()
	p.Old, p.At = c.doubt(now), c.moment(now.asOf.GetAt().AsTime())
	if now.asOf == nil {
		p.At = ""
	}
	p.Warning = c.options.Warning
	p.Changes, p.Token = c.options.By != "", c.guard.token
	var b bytes.Buffer
	if err := c.pages[p.Template].Execute(&b, p); err != nil {
		http.Error(w, "make the page: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	if p.Status != 0 {
		w.WriteHeader(p.Status)
	}
	_, _ = w.Write(b.Bytes()) // who is gone reads nothing
}

// doubt says why a picture may not be the present; empty: it is.
func (c *Console) doubt(p *picture) string {
	switch {
	case p.asOf == nil && p.trying == "":
		return "No answer from the witness yet."
	case p.asOf == nil:
		return "No answer from the witness: " + p.trying
	case p.old():
		text := "No news for " + view.Duration(now().Sub(p.came)) + ": what is shown is old."
		if p.trying != "" {
			text += " " + p.trying
		}
		return text
	case p.asOf.GetStale():
		return "The witness has no leader: what is shown is the record of one node, without reports of hosts."
	default:
		return ""
	}
}

// moment is the time of day, with the date if it is another one.
func (c *Console) moment(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.In(c.options.Zone).Format("2006-01-02 15:04:05")
}
