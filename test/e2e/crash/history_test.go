package crash

import (
	"fmt"
	"slices"
	"sync"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// content is the part of a record that these tests change. Every change produces a new value.
type content struct {
	mode    string
	reason  string
	timeout time.Duration
}

func contentOf(p *witnessv1.Pair) content {
	mode := pair.Mode(p.GetMode()).String() // both have the same numbers
	return content{mode, p.GetPause().GetReason(), p.GetPolicy().GetReleaseTimeout().AsDuration()}
}

func contentOfRecord(r pair.Record) content {
	return content{r.Mode.String(), r.Pause.Reason, r.Policy.ReleaseTimeout}
}

// tracked is a client's record of one pair: the content of each revision.
type tracked struct {
	name string

	mu       sync.Mutex
	id       string
	revision uint64 // the newest that was acknowledged or read
	// contents has one value for each known revision. The next revision has every requested value, because a
	// request whose response was lost may still be applied.
	contents map[uint64][]content
	removing bool // the removal was requested
	removed  bool // the removal was acknowledged or read
	changes  int  // requested so far
}

func newTracked(name string) *tracked {
	return &tracked{name: name, contents: map[uint64][]content{}}
}

// recordRequest records a change before it is sent: a backup may contain it before the response arrives.
func (p *tracked) recordRequest(want content) (revision uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.contents[p.revision+1] = append(p.contents[p.revision+1], want)
	return p.revision
}

func (p *tracked) currentContent() content {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.contents[p.revision][0]
}

// recordAck checks and records the response to the last change.
func (p *tracked) recordAck(m *witnessv1.Pair, want content) error {
	if err := p.recordRead(m); err != nil {
		return err
	}
	if got := p.currentContent(); got != want {
		return fmt.Errorf("pair %s: acknowledged %+v, requested %+v", p.name, got, want)
	}
	return nil
}

// recordRead checks that the pair is unchanged or reflects a pending request, and records its state.
func (p *tracked) recordRead(m *witnessv1.Pair) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.id != "" && m.GetId() != p.id {
		return fmt.Errorf("pair %s has id %s, and had %s", p.name, m.GetId(), p.id)
	}
	revision, got := m.GetRevision(), contentOf(m)
	if revision != p.revision && revision != p.revision+1 || revision == 0 {
		return fmt.Errorf("pair %s is at revision %d with %+v, and was at %d", p.name, revision, got, p.revision)
	}
	if !slices.Contains(p.contents[revision], got) {
		return fmt.Errorf("pair %s at revision %d holds %+v, want one of %+v", p.name, revision, got, p.contents[revision])
	}
	p.id, p.revision, p.contents[revision] = m.GetId(), revision, []content{got}
	return nil
}

// checkExisted returns an error unless the pair had this content at this revision.
func (p *tracked) checkExisted(r pair.Record) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if got, were := contentOfRecord(r), p.contents[uint64(r.Revision)]; !slices.Contains(were, got) {
		return fmt.Errorf("pair %s at revision %v holds %+v, which never existed (%+v)", p.name, r.Revision, got, were)
	}
	return nil
}
