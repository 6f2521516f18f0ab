package console

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// guard keeps out whoever is not the person who started the console: other people of this machine, who have no key, and
// other sites in that person's browser, which have no way to name or to read it.
type guard struct {
	key   string   // empty: everybody may look
	names []string // under which it may be called
	token string   // in every form
	sites *http.CrossOriginProtection
}

func newGuard(o Options) *guard {
	return &guard{key: o.Key, names: o.Names, token: rand.Text(), sites: http.NewCrossOriginProtection()}
}

// policy lets a page hold nothing but what the console itself serves. What others have written could not run even if it
// were taken for a part of the page.
const policy = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

func (g *guard) protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range map[string]string{
			"Content-Security-Policy": policy, "X-Content-Type-Options": "nosniff", "Referrer-Policy": "same-origin",
			"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
			"Cache-Control": "no-store",
		} {
			w.Header().Set(name, value)
		}
		switch {
		case !g.named(r.Host):
			http.Error(w, "this console is not called "+host(r.Host)+": open it by its address", http.StatusMisdirectedRequest)
		case g.key != "" && r.URL.Path == "/enter":
			g.enter(w, r)
		case g.key != "" && !g.knows(r):
			http.Error(w, "this browser has no key: open the address that witnessctl console has printed", http.StatusForbidden)
		case r.Method == http.MethodPost && g.forged(r) != nil:
			http.Error(w, "nothing was changed: "+g.forged(r).Error()+"; go back, load the page again and repeat it",
				http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func host(address string) string {
	if name, _, err := net.SplitHostPort(address); err == nil {
		return name
	}
	return strings.Trim(address, "[]")
}

// named: a site that has its own name lead here would have a name of its own.
func (g *guard) named(address string) bool {
	name := host(address)
	_, err := netip.ParseAddr(name)
	return err == nil || name == "localhost" || slices.Contains(g.names, name)
}

// enter gives a browser that has the key a cookie that only pages of the console send.
func (g *guard) enter(w http.ResponseWriter, r *http.Request) {
	if !equal(r.URL.Query().Get("key"), g.key) {
		http.Error(w, "this is the address of another run: open the one that witnessctl console has printed",
			http.StatusForbidden)
		return
	}
	http.SetCookie(w, &http.Cookie{
		Name: cookie(r), Value: g.key, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// cookie has the port in its name: a browser shows one machine's cookies to all of its ports.
func cookie(r *http.Request) string {
	_, port, _ := net.SplitHostPort(r.Host)
	return "witness-console-" + port
}

func (g *guard) knows(r *http.Request) bool {
	c, err := r.Cookie(cookie(r))
	return err == nil && equal(c.Value, g.key)
}

// forged says why a form may be another site's.
func (g *guard) forged(r *http.Request) error {
	if err := g.sites.Check(r); err != nil {
		return err
	}
	if !equal(r.PostFormValue("token"), g.token) {
		return errors.New("the form is not of this run of the console")
	}
	return nil
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
