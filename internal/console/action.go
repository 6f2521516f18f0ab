package console

import (
	"cmp"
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

// action is a change to a pair, cluster, host or campaign that the console offers.
type action struct {
	Name   string // in the URL
	Title  string // of the page, followed by the subject's name
	Button string
	Reason bool   // a reason is required
	Admin  bool   // only admins may do it
	Typed  string // if set, the user must type the target's name, and this ends the prompt
	// receipt confirms that the witness has accepted the change. The time follows it.
	receipt string
	// plan does a dry run and fills in the confirmation page.
	plan func(context.Context, *Console, *confirmData) error
	// do requests the change.
	do func(context.Context, witnessv1.AdminServiceClient, actionRequest) (actionResult, error)
}

// actionResult describes an accepted change.
type actionResult struct {
	next      string // path of the page to show; empty: the subject's
	procedure string // id of the procedure or drill that was started, if any
}

// actionRequest holds the values of a submitted confirmation form.
type actionRequest struct {
	subject, by, reason, target, typed string
	epoch                              uint64
	acceptWarnings, acceptDiscard      bool
}

// actionsByKind returns the actions by the first segment of their URL path.
func actionsByKind() map[string][]action {
	return map[string][]action{
		"pairs": pairActions(), "clusters": clusterActions(), "hosts": hostActions(), "campaigns": campaignActions(),
	}
}

type confirmData struct {
	action
	Path     string // of the form
	Back     string
	Subject  string // name of the pair, cluster, host or campaign
	Word     string // the pair's or cluster's current state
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
	Discard  bool // the loss of unlogged rows or logical slots must be accepted

	id string // of the subject, for the witness
}

// resolveAction finds the action and the subject that a URL names.
func (c *Console) resolveAction(r *http.Request) (*confirmData, error) {
	kind, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	subject := r.PathValue("subject")
	d := &confirmData{Path: r.URL.Path, Back: "/" + kind + "/" + subject, Subject: subject, id: subject, May: true}
	if kind == "pairs" {
		e, err := c.lookUpPair(r.Context(), subject)
		if err != nil {
			return nil, err
		}
		d.Subject = e.GetName()
		d.id = e.GetId()
	}
	for _, one := range actionsByKind()[kind] {
		if one.Name == r.PathValue("change") && (!one.Admin || c.options.Admin) {
			d.action = one
			return d, nil
		}
	}
	return nil, &notFoundError{"there is no such action"}
}

// confirmPage shows an action's dry run and its confirmation form.
func (c *Console) confirmPage(r *http.Request) (page, error) {
	if c.awaitSnapshot(r.Context()).lacksLeader() {
		return noLeaderPage("Action unavailable"), nil
	}
	return c.dryRun(r, "", "")
}

func (c *Console) dryRun(r *http.Request, given, failure string) (page, error) {
	d, err := c.resolveAction(r)
	if err != nil {
		return page{}, err
	}
	d.Given = given
	d.Failure = failure
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if err := d.plan(ctx, c, d); err != nil {
		return page{}, err
	}
	return page{Template: "confirm", Title: d.Title + " " + d.Subject, Data: d}, nil
}

// actionTimeout limits the wait for the witness to accept a change.
const actionTimeout = 10 * time.Second

// handleAction requests a confirmed change, conditional on the epoch that the form showed.
func (c *Console) handleAction(w http.ResponseWriter, r *http.Request) {
	d, err := c.resolveAction(r)
	if err != nil {
		c.pageHandler(func(*http.Request) (page, error) { return page{}, err })(w, r)
		return
	}
	q := actionRequest{subject: d.id, by: c.options.By, reason: r.PostFormValue("reason"),
		target: r.PostFormValue("target"),
		typed:  r.PostFormValue("typed"), acceptWarnings: r.PostFormValue("accept") == "yes",
		acceptDiscard: r.PostFormValue("discard") == "yes"}
	q.epoch, err = strconv.ParseUint(r.PostFormValue("epoch"), 10, 64)
	if err != nil {
		http.Error(w, "nothing was changed: the form has no epoch", http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
	defer cancel()
	result := actionResult{}
	failure := ""
	switch {
	case !utf8.ValidString(q.reason):
		failure = "The reason is not valid UTF-8: type it again."
		q.reason = ""
	case d.Reason && q.reason == "":
		failure = "Enter a reason, for the next person on call."
	case d.Typed != "" && q.typed != q.target:
		failure = "Type the name of " + q.target + ", " + d.Typed + "."
	default:
		if result, err = d.do(ctx, c.adminClient(), q); err != nil {
			failure = errorText(err)
		}
	}
	if failure != "" {
		c.pageHandler(func(r *http.Request) (page, error) {
			p, err := c.dryRun(r, q.reason, failure)
			p.Status = http.StatusConflict
			return p, err
		})(w, r)
		return
	}
	next := cmp.Or(result.next, d.Back) + c.addReceipt(d.receipt, result.procedure)
	http.Redirect(w, r, next, http.StatusSeeOther)
}
