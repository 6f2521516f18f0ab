package console

import (
	"crypto/rand"
	"net/http"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// maxReceipts is how many accepted changes the console remembers.
const maxReceipts = 64

// receipt confirms an accepted change on the page that follows its form. The URL carries only the id, so that a link
// cannot make the console confirm something that did not happen.
type receipt struct {
	id, text  string
	procedure string // or drill, if the change started one
	at        time.Time
}

// addReceipt remembers a change, and returns the query that shows its receipt.
func (c *Console) addReceipt(text, procedure string) string {
	r := receipt{rand.Text(), text, procedure, c.cachedSnapshot().estimateTime()}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.receipts = append(c.receipts[max(0, len(c.receipts)-maxReceipts+1):], r)
	return "?receipt=" + r.id
}

// confirmChange returns the receipt that a URL names, if any, or the outcome of its procedure once the events have it.
func (c *Console) confirmChange(r *http.Request, events []*witnessv1.Event) table.Cell {
	id := r.URL.Query().Get("receipt")
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.receipts, func(one receipt) bool { return one.id == id })
	if i < 0 {
		return table.Cell{}
	}
	found := c.receipts[i]
	for _, e := range slices.Backward(events) {
		if found.procedure == "" || e.GetProcedure() != found.procedure {
			continue
		}
		switch outcome := c.formatTime(e.GetAt().AsTime()) + ": " + view.Cause(e); {
		case e.GetKind() == "PROCEDURE_DONE", view.DrillDone(e):
			return table.Cell{Text: "Done at " + outcome, Style: table.Good}
		case e.GetKind() == "PROCEDURE_FAILED", view.EndsDrill(e):
			return table.Cell{Text: "Failed at " + outcome, Style: table.Bad}
		}
	}
	return table.Cell{Text: found.text + " at " + c.formatTime(found.at) + "."}
}
