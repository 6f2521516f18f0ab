package console

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

type pairsData struct {
	Query   string
	By      string // the grouping key, if any
	Keys    []string
	All     int // before the search
	Found   int
	Current bool
	Rows    []row
	Groups  []group
	Window  pagination
}

// group counts the pairs that share a value of the grouping key.
type group struct {
	Name                           string
	Path                           string
	All, Down, Unprotected, Warned int
}

// pairsPage searches, groups and paginates on the server, so that a browser never holds more than one page.
func (c *Console) pairsPage(r *http.Request) (page, error) {
	p := c.awaitSnapshot(r.Context())
	q := r.URL.Query()
	d := pairsData{Query: q.Get("q"), By: q.Get("by"), All: len(p.pairs), Keys: groupingKeys(p.pairs)}
	found := p.filterPairs(searchFilter(d.Query))
	d.Found, d.Current = len(found), p.isCurrent()
	if d.By != "" {
		d.Groups = groupPairs(found, d.By, d.Query)
		d.Groups, d.Window = paginate(r.URL, d.Groups)
	} else {
		found, d.Window = paginate(r.URL, found)
		d.Rows = c.pairRows(found)
	}
	return page{Template: "pairs", Title: "Pairs", Data: d}, nil
}

func pairsPath(query string) string {
	return "/pairs?" + url.Values{"q": {query}}.Encode()
}

// searchFilter returns a filter that requires every word of the query: KEY=VALUE exactly, others as substrings.
func searchFilter(query string) func(*entry) bool {
	words := strings.Fields(strings.ToLower(query))
	return func(e *entry) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return !e.matchesWord(word) })
	}
}

func (e *entry) matchesWord(word string) bool {
	switch word {
	case "is=down":
		return e.Down()
	case "is=unprotected":
		return e.Unprotected()
	case "state=primary-silent": // the name in release 0.2.0, which bookmarks may contain
		word = "state=primary-unreachable"
	case "is=healthy", "is=watched":
		return word == "is="+e.health.String()
	case "is=warned":
		return e.Warned()
	}
	if strings.Contains(word, "=") {
		return slices.ContainsFunc(e.tags, func(w string) bool { return strings.EqualFold(w, word) })
	}
	return strings.Contains(e.text, word)
}

// groupingKeys returns the most common keys, sorted by name.
func groupingKeys(pairs []*entry) []string {
	count := map[string]int{}
	for _, e := range pairs {
		for _, w := range e.tags {
			key, _, _ := strings.Cut(w, "=")
			count[key]++
		}
	}
	const most = 20
	list := slices.SortedFunc(maps.Keys(count), func(a, b string) int {
		return cmp.Or(cmp.Compare(count[b], count[a]), cmp.Compare(a, b))
	})
	list = list[:min(len(list), most)]
	slices.Sort(list)
	return list
}

// groupPairs groups pairs by the value of a key. Groups with the most problems come first.
func groupPairs(pairs []*entry, by, query string) []group {
	all := map[string]*group{}
	for _, e := range pairs {
		for _, w := range e.tags {
			key, value, _ := strings.Cut(w, "=")
			if key != by {
				continue
			}
			g := all[value]
			if g == nil {
				g = &group{Name: value, Path: pairsPath(strings.TrimSpace(query + " " + w))}
				all[value] = g
			}
			g.All++
			switch {
			case e.Down():
				g.Down++
			case e.Unprotected():
				g.Unprotected++
			case e.Warned():
				g.Warned++
			}
		}
	}
	var list []group
	for _, g := range all {
		list = append(list, *g)
	}
	slices.SortFunc(list, func(a, b group) int {
		return cmp.Or(cmp.Compare(b.Down, a.Down), cmp.Compare(b.Unprotected, a.Unprotected), cmp.Compare(a.Name, b.Name))
	})
	return list
}
