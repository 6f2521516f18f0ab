package certificate

import (
	"context"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// DateFormat is for certificates' dates.
const DateFormat = "2006-01-02 15:04 MST"

// watchExpiry warns early. Open connections survive an expired certificate or bad files, so the outage would only
// come with the next restart of the agent or the nodes.
func (o *Own) watchExpiry(ctx context.Context) {
	k := o.Identity
	var logged time.Time // the expiry that was last logged
	for {
		end := k.Expires()
		text := Warning(k)
		_, renewed := k.Renewable()
		switch {
		case text != "" && renewed && k.InPlace() != nil:
			text += "; until that is fixed the certificate in use, which expires on " + end.UTC().Format(DateFormat) +
				", is not renewed"
		case text == "" && k.Superseded():
			text = "a CA rotation is in progress, and this host's certificate is still from the old CA: issue a new one"
		}
		o.warning.Store(&text)
		if identity.Due(end) && !logged.Equal(end) {
			logged = end
			o.Log.ErrorContext(ctx, "the certificate of this host has expired: existing connections stay open, but new "+
				"ones fail",
				"expired", end, "do", "replace "+o.Config.TLS.Cert+" and "+o.Config.TLS.Key+" now")
		}
		if clock.Sleep(ctx, reloadInterval) != nil {
			return
		}
	}
}

// Warning describes problems with a certificate's files, and an expiry that is near or past.
func Warning(k *identity.Keeper) string {
	var all []string
	end := k.Expires()
	if trouble := k.Trouble(); trouble != "" {
		all = append(all, "certificate files must be fixed before the next start of the agent: "+trouble)
	}
	caWarning := k.CAWarning()
	if caWarning != "" {
		all = append(all, caWarning)
	}
	ca, _ := k.CAExpiry()
	switch date := end.UTC().Format(DateFormat); {
	case caWarning != "" && !ca.Expires.After(end): // renewing this certificate would not help
	case identity.Due(end):
		all = append(all, "the certificate of this host has expired ("+date+"): its next connection to the witness will "+
			"fail")
	case identity.Due(k.RenewBy()):
		all = append(all, "the certificate of this host expires on "+date+" and was not renewed")
	}
	return strings.Join(all, "; ")
}
