package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
)

// warnInsecure is shown on every screen when TLS is off.
const warnInsecure = "INSECURE: no TLS (--insecure): neither the witness nor its clients are authenticated"

// missingCertificateRemedy begins with what works without a certificate, because operators log in to a database host
// first. It ends with where the files belong.
const missingCertificateRemedy = "on a database host, sudo witness-agent status and doctor need no certificate. " +
	"To get one, run witnessctl certs user NAME --role viewer (or operator) in the directory that holds " +
	defaultCADir + "/ (docs/guides/certificates.md), and copy the files in " + defaultCADir + "/users/NAME to "

// repeatInsecureWarning prints warnInsecure again when it may have scrolled off the screen. Commands with unbounded
// output call it after each line.
func (r *runner) repeatInsecureWarning() {
	if !r.globals.insecure || !r.errTerminal {
		return
	}
	_, height := r.size()
	r.lines++
	if r.lines >= height-1 {
		r.lines = 0
		r.progress.printNote(warnInsecure)
	}
}

// loadCredentials loads the user's certificate, and warns if it or the CA expires soon.
func (r *runner) loadCredentials(s *Settings) (credentials.TransportCredentials, error) {
	if r.credentials != nil {
		return r.credentials, nil
	}
	if r.globals.insecure {
		r.progress.printNote(warnInsecure)
		return (*identity.Keeper)(nil).Dialer(nil), nil
	}
	if s.TLS == "" {
		return nil, &cmdline.UsageError{Text: "no client certificate is configured",
			Remedy: missingCertificateRemedy + "a directory that you name with --tls or " + envTLS}
	}
	files := identity.Files{
		Cert: filepath.Join(s.TLS, "tls.crt"), Key: filepath.Join(s.TLS, "tls.key"), CA: filepath.Join(s.TLS, "ca.crt"),
	}
	k, err := identity.Open(files, identity.User, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &cmdline.UsageError{Text: err.Error(),
			Remedy: missingCertificateRemedy + s.TLS + ", or name their directory with --tls or " + envTLS}
	}
	if err != nil {
		return nil, &cmdline.UsageError{Text: err.Error(), Remedy: "see witnessctl certs --help"}
	}
	ca, _ := k.CAExpiry()
	caWarning := k.CAWarning()
	if caWarning != "" && identity.Due(ca.Expires) {
		return nil, &cmdline.UsageError{Text: ca.Warning(clock.Now()), Remedy: ca.Remedy()}
	}
	left := k.Expires().Sub(clock.Now())
	if left <= 0 {
		return nil, &cmdline.UsageError{
			Text:   fmt.Sprintf("the certificate in %s expired %s ago", s.TLS, (-left).Round(time.Minute)),
			Remedy: "get a new one: " + renewalCommand(k.Self())}
	}
	if err := k.OutOfDate(); err != nil { // not valid yet: probably clock skew
		return nil, &cmdline.UsageError{Text: err.Error(), Remedy: "check this machine's clock"}
	}
	if caWarning != "" {
		r.progress.printNote(caWarning)
	}
	if identity.Due(k.RenewBy()) && (caWarning == "" || ca.Expires.After(k.Expires())) {
		r.progress.printNote("your certificate expires in " + view.Duration(left) + "; get a new one: " +
			renewalCommand(k.Self()))
	}
	r.who = k.Self()
	return k.Dialer(identity.Only(identity.Node)), nil
}

// renewalCommand returns the command that renews a user's certificate with the same privileges.
func renewalCommand(who identity.Identity) string {
	words := []string{"witnessctl certs user", who.Name, "--role", string(who.Role)}
	for _, label := range who.Labels {
		words = append(words, "--label", label)
	}
	return strings.Join(words, " ") + " --renew, where the CA is"
}

// emptyListText returns the text of an empty pair list for users who cannot create pairs, and otherwise "".
func emptyListText(who identity.Identity) string {
	switch {
	case len(who.Labels) > 0:
		return "no pairs with " + strings.Join(who.Labels, " and ") + "; your certificate is limited to these labels"
	case who.Role != "" && who.Role != identity.Admin:
		return "no pairs; an admin can create one"
	default:
		return ""
	}
}
