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

// deed is a change to a pair, host or campaign that the console offers.
type deed struct {
	Name   string // in the URL
	Title  string // of the page, followed by the subject's name
	Button string
	Reason bool // a reason is required
	Typed  bool // the user must type the primary's name, to catch a wrong pair
	// plan does a dry run and fills in the confirmation page.
	plan func(context.Context, *Console, *confirmData) error
	// do requests the change. It returns the redirect path, or "" for the subject's page.
	do func(context.Context, witnessv1.AdminServiceClient, request) (string, error)
}

// request holds the values of a submitted confirmation form.
type request struct {
	subject, by, reason, target, typed string
	epoch                              uint64
	acceptWarnings                     bool
}

// deeds returns the actions by the first segment of their URL path.
func deeds() map[string][]deed {
	return map[string][]deed{"pairs": ofPairs(), "hosts": ofHosts(), "campaigns": ofCampaigns()}
}

type confirmData struct {
	deed
	Path     string // of the form
	Back     string
	Subject  string // name of the pair, host or campaign
	Word     string // the pair's current state
	Class    string
	Effect   string // the action's effect
	Question question
	Remarks  []view.Remark // of the host that would be primary
	Moves    []string      // databases
	Steps    []string      // of a drill
	Plan     table.Table   // steps of a campaign
	Target   string
	Epoch    uint64
	Given    string // the reason, when the form is shown again
	Failure  string // why the action failed
	May      bool
	Accept   bool // a critical warning must be accepted

	id string // of the subject, for the witness
}

// begin finds the action and the subject that a URL names.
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
	return nil, &missing{"there is no such action"}
}

// confirm shows an action's dry run and its confirmation form.
func (c *Console) confirm(r *http.Request) (page, error) {
	return c.dryRun(r, "", "")
}

func (c *Console) dryRun(r *http.Request, given, wrong string) (page, error) {
	d, err := c.begin(r)
	if err != nil {
		return page{}, err
	}
	d.Given, d.Failure = given, wrong
	ctx, cancel := context.WithTimeout(r.Context(), answer)
	defer cancel()
	if err := d.plan(ctx, c, d); err != nil {
		return page{}, err
	}
	return page{Template: "confirm", Title: d.Title + " " + d.Subject, Data: d}, nil
}

// decide limits the wait for the witness to accept a change.
const decide = 10 * time.Second

// change requests a confirmed change, conditional on the epoch that the form showed.
func (c *Console) change(w http.ResponseWriter, r *http.Request) {
	d, err := c.begin(r)
	if err != nil {
		c.serves(func(*http.Request) (page, error) { return page{}, err })(w, r)
		return
	}
	q := request{subject: d.id, by: c.options.By, reason: r.PostFormValue("reason"), target: r.PostFormValue("target"),
		typed: r.PostFormValue("typed"), acceptWarnings: r.PostFormValue("accept") == "yes"}
	if q.epoch, err = strconv.ParseUint(r.PostFormValue("epoch"), 10, 64); err != nil {
		http.Error(w, "nothing was changed: the form has no epoch", http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decide)
	defer cancel()
	next, wrong := "", ""
	switch {
	case !utf8.ValidString(q.reason):
		wrong, q.reason = "The reason is not valid UTF-8: type it again.", ""
	case d.Reason && q.reason == "":
		wrong = "Enter a reason, for the next person on call."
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
