package transcript

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Recorder collects a transcript in memory. It is safe for concurrent use.
type Recorder struct {
	mu      sync.Mutex
	t       Transcript
	step    string
	secrets []string
	// latest is the index of the last entry of each statement since anything new was done to an instance.
	latest map[string]int
}

// NewRecorder begins a recording.
func NewRecorder() *Recorder {
	return &Recorder{t: Transcript{Recorded: clock.Now(), Behavior: map[string]any{}}, latest: map[string]int{}}
}

// Client is the part of sqlserver.Client that AddInstance needs.
type Client interface {
	Address() string
	Admin(ctx context.Context, s tsql.Statement, params ...any) (tsql.Rows, error)
}

// AddInstance reads an instance's properties into the header. Call it before anything changes the instance.
// endpoint is the TCP://host:port by which statements will name its mirroring endpoint.
func (r *Recorder) AddInstance(ctx context.Context, client Client, endpoint string) (Instance, error) {
	found := map[string]string{}
	for _, s := range []tsql.Statement{tsql.ServerProperties(), tsql.Me(), tsql.Endpoints()} {
		rows, err := client.Admin(ctx, s)
		if err != nil {
			return Instance{}, fmt.Errorf("identify the instance at %s: %w", client.Address(), err)
		}
		for _, row := range rows {
			for column, value := range row {
				if value != nil {
					found[column] = fmt.Sprint(value)
				}
			}
		}
	}
	i := Instance{
		Address: client.Address(), Endpoint: endpoint, EndpointRole: found["role_desc"], Name: found["server_name"],
		Version: found["version"], ProductVersion: found["product_version"], Edition: found["edition"],
		HADR: found["is_hadr_enabled"] == "1", Platform: found["platform"], Login: found["login_name"],
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.t.Instances = append(r.t.Instances, i)
	return i, nil
}

// Source returns the source of the instances added so far.
func (r *Recorder) Source() Source {
	r.mu.Lock()
	defer r.mu.Unlock()
	return sourceOf(r.t.Instances)
}

// Step names what the following entries belong to.
func (r *Recorder) Step(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.step = name
	clear(r.latest)
}

// Event records something that was just done to the instance at an address.
func (r *Recorder) Event(address string, event Event) {
	r.Record(Entry{Instance: address, Event: event}, clock.Now())
}

// Result records the verdict of a check.
func (r *Recorder) Result(check, verdict, answer string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.t.Checks = append(r.t.Checks, Check{Name: check, Verdict: verdict, Answer: answer})
}

// SetBehavior records the answer to an open question as the value of a field of the fake's model.Behavior.
func (r *Recorder) SetBehavior(field string, value any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.t.Behavior[field] = value
}

// Secret hides a text everywhere in the transcript, also in what is recorded already.
func (r *Recorder) Secret(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if text != "" && !slices.Contains(r.secrets, text) {
		r.secrets = append(r.secrets, text)
	}
}

// Record adds an entry that began at the given time and has just ended. A query that gets the same answer as the last
// time is only counted, so that polling does not fill the file.
func (r *Recorder) Record(e Entry, begun time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.Step, e.Start, e.End = r.step, begun.Sub(r.t.Recorded).Microseconds(), clock.Since(r.t.Recorded).Microseconds()
	key := e.Key()
	n, seen := r.latest[key]
	repeated := seen && e.Event == "" && sameAnswer(r.t.Entries[n], e)
	switch {
	case repeated && e.IsQuery():
		r.t.Entries[n].Repeats++
		r.t.Entries[n].Last = e.Start
		return
	case !repeated && !e.IsQuery() && !e.IsWrite():
		clear(r.latest)
	}
	r.latest[key] = len(r.t.Entries)
	r.t.Entries = append(r.t.Entries, e)
}

// Key is the same for entries that send the same statement to the same instance.
func (e Entry) Key() string {
	return strings.Join(append([]string{e.Instance, e.Login, string(e.Event), e.Text}, e.Params...), "\x00")
}

func sameAnswer(a, b Entry) bool {
	if a.Error != nil || b.Error != nil {
		return a.Error != nil && b.Error != nil && slices.Equal(a.Error.Numbers, b.Error.Numbers)
	}
	return slices.EqualFunc(a.Results, b.Results, func(x, y Result) bool {
		return slices.Equal(x.Columns, y.Columns) && slices.EqualFunc(x.Rows, y.Rows, func(p, q []*string) bool {
			for n, column := range x.Columns {
				if (p[n] == nil) != (q[n] == nil) || (p[n] != nil && *p[n] != *q[n] && !column.IsMeasurement()) {
					return false
				}
			}
			return true
		})
	})
}

// Take returns the entries as they were recorded, and forgets them.
func (r *Recorder) Take() []Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	entries := r.t.Entries
	r.t.Entries = nil
	clear(r.latest)
	return entries
}

// Transcript returns what has been recorded, without secrets.
func (r *Recorder) Transcript() Transcript {
	r.mu.Lock()
	defer r.mu.Unlock()
	redact := newRedactor(r.secrets)
	t := Transcript{
		Format: format, Source: sourceOf(r.t.Instances), Recorded: r.t.Recorded.UTC(),
		Instances: slices.Clone(r.t.Instances), Behavior: maps.Clone(r.t.Behavior),
	}
	for _, c := range r.t.Checks {
		c.Answer = redact.redactText(c.Answer)
		t.Checks = append(t.Checks, c)
	}
	for _, e := range r.t.Entries {
		t.Entries = append(t.Entries, redact.redactEntry(e))
	}
	slices.SortStableFunc(t.Entries, func(a, b Entry) int { return cmp.Compare(a.Start, b.Start) })
	return t
}

// Save writes what has been recorded; see [Transcript.Save].
func (r *Recorder) Save(path string) (string, error) { return r.Transcript().Save(path) }
