package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/proto/identity"
)

// warnInsecure is shown on every screen when TLS is off.
const warnInsecure = "INSECURE: no TLS (--insecure): neither the witness nor its clients are authenticated"

// remind prints warnInsecure again when it may have scrolled off the screen. Commands with unbounded output call
// it after each line.
func (r *run) remind() {
	if !r.globals.insecure || !r.errTerminal {
		return
	}
	_, height := r.size()
	if r.lines++; r.lines >= height-1 {
		r.lines = 0
		r.progress.say(warnInsecure)
	}
}

// prove loads the user's certificate, and warns if it or the CA expires soon.
func (r *run) prove(s *settings) (credentials.TransportCredentials, error) {
	if r.credentials != nil {
		return r.credentials, nil
	}
	if r.globals.insecure {
		r.progress.say(warnInsecure)
		return (*identity.Keeper)(nil).Dialer(nil), nil
	}
	if s.TLS == "" {
		return nil, &usageError{text: "no client certificate is configured",
			do: "name a directory with tls.crt, tls.key and ca.crt with --tls or " + envTLS +
				"; witnessctl certs user issues one"}
	}
	files := identity.Files{
		Cert: filepath.Join(s.TLS, "tls.crt"), Key: filepath.Join(s.TLS, "tls.key"), CA: filepath.Join(s.TLS, "ca.crt"),
	}
	k, err := identity.Open(files, identity.User, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &usageError{text: err.Error(),
			do: "put tls.crt, tls.key and ca.crt there, or name their directory with --tls or " + envTLS +
				"; create them with witnessctl certs user or, for a new witness, witnessctl witness init"}
	}
	if err != nil {
		return nil, &usageError{text: err.Error(), do: "see witnessctl certs --help"}
	}
	ca, _ := k.CAExpiry()
	caWarning := k.CAWarning()
	if caWarning != "" && identity.Due(ca.Expires) {
		return nil, &usageError{text: ca.Warning(time.Now()), do: ca.Remedy()}
	}
	left := time.Until(k.Expires())
	if left <= 0 {
		return nil, &usageError{
			text: fmt.Sprintf("the certificate in %s expired %s ago", s.TLS, (-left).Round(time.Minute)),
			do:   "get a new one: " + renewal(k.Self())}
	}
	if err := k.OutOfDate(); err != nil { // not valid yet: probably clock skew
		return nil, &usageError{text: err.Error(), do: "check this machine's clock"}
	}
	if caWarning != "" {
		r.progress.say(caWarning)
	}
	if identity.Due(k.RenewBy()) && (caWarning == "" || ca.Expires.After(k.Expires())) {
		r.progress.say("your certificate expires in " + view.Duration(left) + "; get a new one: " + renewal(k.Self()))
	}
	r.who = k.Self()
	return k.Dialer(identity.Only(identity.Node)), nil
}

// renewal returns the command that renews a user's certificate with the same privileges.
func renewal(who identity.Identity) string {
	words := []string{"witnessctl certs user", who.Name, "--role", string(who.Role)}
	for _, label := range who.Labels {
		words = append(words, "--label", label)
	}
	return strings.Join(words, " ") + " --renew, where the CA is"
}

// noPairs returns the text of an empty pair list for users who cannot create pairs, and otherwise "".
func noPairs(who identity.Identity) string {
	switch {
	case len(who.Labels) > 0:
		return "no pairs with " + strings.Join(who.Labels, " and ") + "; your certificate is limited to these labels"
	case who.Role != "" && who.Role != identity.Admin:
		return "no pairs; an admin can create one"
	default:
		return ""
	}
}
