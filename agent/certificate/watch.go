package certificate

import (
	"context"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/proto/identity"
)

// DateFormat is for certificates' dates.
const DateFormat = "2006-01-02 15:04 MST"

// watch speaks up in time: open connections outlive the end of a certificate, and bad files, so that the
// harm comes with the next start of the agent, or of the nodes, and is an outage then.
func (o *Own) watch(ctx context.Context) {
	k := o.Identity
	var told time.Time // the end of the certificate that was last told to be over
	for {
		end := k.Expires()
		text := Warning(k)
		_, renewed := k.Renewable()
		switch {
		case text != "" && renewed && k.InPlace() != nil:
			text += "; until that is mended the certificate in force, which ends on " + end.UTC().Format(DateFormat) +
				", is not renewed"
		case text == "" && k.Superseded():
			text = "a change of authority is under way, and this host still has a certificate of the old one: give it a new one"
		}
		o.warning.Store(&text)
		if identity.Due(end) && !told.Equal(end) {
			told = end
			o.Log.ErrorContext(ctx, "the certificate of this host has expired: open connections go on, new ones fail",
				"expired", end, "do", "replace "+o.Config.TLS.Cert+" and "+o.Config.TLS.Key+" now")
		}
		if clock.Sleep(ctx, lookAtFiles) != nil {
			return
		}
	}
}

// Warning says what is wrong with a certificate, or is going to be: with its files, and with its end, before which
// another should have taken its place.
func Warning(k *identity.Keeper) string {
	var all []string
	end := k.Expires()
	if trouble := k.Trouble(); trouble != "" {
		all = append(all, "certificates are not in order, to be mended before the next start of the agent: "+trouble)
	}
	caWarning := k.CAWarning()
	if caWarning != "" {
		all = append(all, caWarning)
	}
	ca, _ := k.CAExpiry()
	switch date := end.UTC().Format(DateFormat); {
	case caWarning != "" && !ca.Expires.After(end): // renewing this certificate would not help
	case identity.Due(end):
		all = append(all, "the certificate of this host has expired ("+date+"): its next connection to the witness fails")
	case identity.Due(k.RenewBy()):
		all = append(all, "the certificate of this host expires on "+date+" and was not renewed")
	}
	return strings.Join(all, "; ")
}
