package console

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// deed is a change that can be asked for here: of a pair, a host or a campaign.
type deed struct {
	Name   string // in the address
	Title  string // of the page, before the name of what is changed
	Button string
	Reason bool // must be given
	Typed  bool // the primary's name must be typed, so that a wrong page is noticed
	// plan is the dry run: what the witness says of the change, and what that would do.
	plan func(context.Context, *Console, *confirmData) error
	// do asks for it. It returns the page to go on with; empty: that of what was changed.
	do func(context.Context, witnessv1.AdminServiceClient, request) (string, error)
}

// request is what every change is asked for with.
type request struct {
	subject, by, reason, target, typed string
	epoch                              uint64
	acceptWarnings                     bool
}

// deeds are the changes of what an address begins with.
func deeds() map[string][]deed {
	return map[string][]deed{"pairs": ofPairs(), "hosts": ofHosts(), "campaigns": ofCampaigns()}
}

type confirmData struct {
	deed
	Path     string // of the form; the page of what is changed is above it
	Back     string
	Subject  string // the name of what is changed
	Word     string // for a pair, as it is now
	Look     string
	Explains string // what it does
	Question question
	Remarks  []view.Remark // of the host that would be primary
	Moves    []string      // databases
	Steps    []string      // of a drill
	Plan     table.Table   // steps of a campaign
	Target   string
	Epoch    uint64
	Given    string // the reason, if the form comes back
	Wrong    string // why nothing was done
	May      bool
	Accept   bool // a critical warning must be accepted

	id string // of the subject, for the witness
}

// begin finds out which change an address is about, and of what.
func (c *Console) begin(r *http.Request) (*confirmData, error) {
	kind, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	subject := r.PathValue("subject")
	d := &confirmData{Path: r.URL.Path, Back: "/" + kind + "/" + subject, Subject: subject, id: subject, May: true}
	if kind == "pairs" {
		e, err := c.known(r.Context(), subject)
		if err != nil {
			return nil, err
		}
		d.Subject, d.id = e.GetName(), e.GetId()
	}
	for _, one := range deeds()[kind] {
		if one.Name == r.PathValue("change") {
			d.deed = one
			return d, nil
		}
	}
	return nil, &missing{"there is no such change"}
}

// confirm is the dry run of a change, and the form that asks for it.
func (c *Console) confirm(r *http.Request) (page, error) {
	return c.dryRun(r, "", "")
}

func (c *Console) dryRun(r *http.Request, given, wrong string) (page, error) {
	d, err := c.begin(r)
	if err != nil {
		return page{}, err
	}
	d.Given, d.Wrong = given, wrong
	ctx, cancel := context.WithTimeout(r.Context(), answer)
	defer cancel()
	if err := d.plan(ctx, c, d); err != nil {
		return page{}, err
	}
	return page{Template: "confirm", Title: d.Title + " " + d.Subject, Data: d}, nil
}

// decide bounds how long a change may wait for the witness to take it.
const decide = 10 * time.Second

// change asks the witness for what somebody has confirmed, on the epoch that was shown.
func (c *Console) change(w http.ResponseWriter, r *http.Request) {
	d, err := c.begin(r)
	if err != nil {
		c.serves(func(*http.Request) (page, error) { return page{}, err })(w, r)
		return
	}
	q := request{subject: d.id, by: c.options.By, reason: r.PostFormValue("reason"), target: r.PostFormValue("target"),
		typed: r.PostFormValue("typed"), acceptWarnings: r.PostFormValue("accept") == "yes"}
	if q.epoch, err = strconv.ParseUint(r.PostFormValue("epoch"), 10, 64); err != nil {
		http.Error(w, "nothing was changed: the form says no epoch", http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decide)
	defer cancel()
	next, wrong := "", ""
	switch {
	case !utf8.ValidString(q.reason):
		wrong, q.reason = "The reason is not valid UTF-8: type it again.", ""
	case d.Reason && q.reason == "":
		wrong = "Say why: whoever is on call next will ask."
	case d.Typed && q.typed != q.target:
		wrong = "Type the name of " + q.target + ", whose clients will lose their connections."
	default:
		if next, err = d.do(ctx, c.admin(), q); err != nil {
			wrong = why(err)
		}
	}
	if wrong != "" {
		c.serves(func(r *http.Request) (page, error) {
			p, err := c.dryRun(r, q.reason, wrong)
			p.Status = http.StatusConflict
			return p, err
		})(w, r)
		return
	}
	if next == "" {
		next = d.Back
	}
	http.Redirect(w, r, next, http.StatusSeeOther)
}
