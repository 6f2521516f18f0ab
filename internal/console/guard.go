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

// guard restricts the console to the user who started it. The key keeps out other local users. The Host check and
// the CSRF token keep out other sites in that user's browser.
type guard struct {
	key   string   // if empty, access is unrestricted
	names []string // allowed Host headers
	token string   // CSRF token
	sites *http.CrossOriginProtection
}

func newGuard(o Options) *guard {
	return &guard{key: o.Key, names: o.Names, token: rand.Text(), sites: http.NewCrossOriginProtection()}
}

// contentSecurityPolicy allows only the console's own resources, so injected markup could not run a script.
const contentSecurityPolicy = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; " +
	"img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

func (g *guard) protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range map[string]string{
			"Content-Security-Policy": contentSecurityPolicy, "X-Content-Type-Options": "nosniff",
			"Referrer-Policy":            "same-origin",
			"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
			"Cache-Control": "no-store",
		} {
			w.Header().Set(name, value)
		}
		switch {
		case !g.allowsHost(r.Host):
			http.Error(w, "this console does not "+
				"accept the host name "+stripPort(r.Host)+": open it by its IP address",
				http.StatusMisdirectedRequest)
		case g.key != "" && r.URL.Path == "/enter":
			g.handleLogin(w, r)
		case g.key != "" && !g.hasKey(r):
			http.Error(w, "access key required: open the URL that witnessctl console printed", http.StatusForbidden)
		case r.Method == http.MethodPost && g.checkCSRF(r) != nil:
			http.Error(w, "nothing was changed: "+g.checkCSRF(r).Error()+"; go back, reload the page and retry",
				http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func stripPort(address string) string {
	if name, _, err := net.SplitHostPort(address); err == nil {
		return name
	}
	return strings.Trim(address, "[]")
}

// allowsHost checks the Host header, to prevent DNS rebinding.
func (g *guard) allowsHost(address string) bool {
	name := stripPort(address)
	_, err := netip.ParseAddr(name)
	return err == nil || name == "localhost" || slices.Contains(g.names, name)
}

// handleLogin exchanges the key in the URL for a same-site cookie.
func (g *guard) handleLogin(w http.ResponseWriter, r *http.Request) {
	if !constantTimeEqual(r.URL.Query().Get("key"), g.key) {
		http.Error(w, "invalid access key, perhaps from an earlier run: open the URL that witnessctl console printed",
			http.StatusForbidden)
		return
	}
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: g.key, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// cookieName includes the port, because browsers send a host's cookies to all its ports.
func cookieName(r *http.Request) string {
	_, port, _ := net.SplitHostPort(r.Host)
	return "witness-console-" + port
}

func (g *guard) hasKey(r *http.Request) bool {
	c, err := r.Cookie(cookieName(r))
	return err == nil && constantTimeEqual(c.Value, g.key)
}

// checkCSRF returns an error if a form may come from another site.
func (g *guard) checkCSRF(r *http.Request) error {
	if err := g.sites.Check(r); err != nil {
		return err
	}
	if !constantTimeEqual(r.PostFormValue("token"), g.token) {
		return errors.New("the form's token is invalid or from an earlier run of the console")
	}
	return nil
}

func constantTimeEqual(a, b string) bool {
	return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}
