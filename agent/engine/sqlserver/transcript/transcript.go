// Package transcript records what was sent to SQL Server instances and what they answered, as JSON without secrets.
// Package transcripttest replays a transcript against the fake.
//
// Whether a transcript comes from a real server follows from the instances' own answers to @@VERSION. No caller can
// set it, the file's name begins with it, and Load rejects a file in which name, source and versions disagree.
package transcript

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// format is the version of the file format.
const format = 1

// Source is the kind of server that a transcript was made from.
type Source string

// The sources. A transcript is real only if it has instances and every one of them is real.
const (
	SourceFake Source = "fake"
	SourceReal Source = "real"
)

const fakeNotice = "NOT A REAL SQL SERVER: recorded from witnessd's fake. It proves nothing about SQL Server."

// Transcript is the content of one file.
type Transcript struct {
	Format    int        `json:"format"`
	Source    Source     `json:"source"`
	Notice    string     `json:"notice,omitempty"`
	Recorded  time.Time  `json:"recorded"`
	Instances []Instance `json:"instances"`
	// Behavior holds the instances' answers to open questions, by the name of the fake's switch.
	Behavior map[string]any `json:"behavior,omitempty"`
	Checks   []Check        `json:"checks,omitempty"`
	// Entries are ordered by their start.
	Entries []Entry `json:"entries"`
}

// Instance describes a server as it was when the recording began.
type Instance struct {
	Address        string `json:"address"`                 // host:port, as entries name it
	Endpoint       string `json:"endpoint,omitempty"`      // TCP://host:port, as statements name it
	EndpointRole   string `json:"endpoint_role,omitempty"` // "" if the endpoint did not exist yet
	Name           string `json:"name"`
	Version        string `json:"version"` // @@VERSION
	ProductVersion string `json:"product_version"`
	Edition        string `json:"edition"`
	Platform       string `json:"platform"`
	Login          string `json:"login"` // the administrator's
	HADR           bool   `json:"hadr"`
}

// Check is the verdict of one check of the program that made the recording.
type Check struct {
	Name    string `json:"name"`
	Verdict string `json:"verdict"`
	Answer  string `json:"answer,omitempty"`
}

// Event is something done to an instance other than through T-SQL.
type Event string

// The events.
const (
	EventStart Event = "start" // the process was started
	EventKill  Event = "kill"  // the process was ended
	EventCut   Event = "cut"   // the network to the other instances was cut
	EventHeal  Event = "heal"  // and restored
)

// Entry is a statement with its answer, or an event.
type Entry struct {
	Step     string   `json:"step,omitempty"`
	Instance string   `json:"instance"`
	Login    string   `json:"login,omitempty"` // "" for Windows authentication
	Event    Event    `json:"event,omitempty"`
	Text     string   `json:"text,omitempty"`
	Params   []string `json:"params,omitempty"`
	Results  []Result `json:"results,omitempty"`
	Error    *Error   `json:"error,omitempty"`
	// Start and End are in microseconds since the recording began.
	Start int64 `json:"start_us"`
	End   int64 `json:"end_us"`
	// Repeats counts the further times that a query got this answer, measurements aside. Last is when the last began.
	Repeats int   `json:"repeats,omitempty"`
	Last    int64 `json:"last_us,omitempty"`
}

// Result is a result set. Values are in text form; nil is NULL.
type Result struct {
	Columns []Column    `json:"columns"`
	Rows    [][]*string `json:"rows"`
}

// Column is a column's name and its SQL Server type, as the driver names it.
type Column struct {
	Name string `json:"name"`
	Type string `json:"type"`
}

// Error is a statement's failure.
type Error struct {
	// Numbers are SQL Server's error numbers, first to last; none if it did not answer.
	Numbers []int32 `json:"numbers,omitempty"`
	Message string  `json:"message"`
	// Unsent is true if there was no connection to send the statement on.
	Unsent bool `json:"unsent,omitempty"`
}

// IsQuery reports whether the entry only reads, so that it can be repeated at will.
func (e Entry) IsQuery() bool {
	text := strings.ToUpper(strings.TrimSpace(e.Text))
	return strings.HasPrefix(text, "SELECT") || strings.HasPrefix(text, "EXEC SP_SERVER_DIAGNOSTICS")
}

// IsWrite reports whether the entry changes a table, and so no instance's state.
func (e Entry) IsWrite() bool {
	text := strings.ToUpper(strings.TrimSpace(e.Text))
	return strings.HasPrefix(text, "INSERT") || strings.HasPrefix(text, "UPDATE")
}

// IsMeasurement reports whether the column's values depend on the time and the load, so that no two runs share them.
func (c Column) IsMeasurement() bool {
	for _, suffix := range []string{"_ticks", "_rate", "_size", "_seconds", "cntr_value"} {
		if strings.HasSuffix(c.Name, suffix) {
			return true
		}
	}
	return c.Name == "data" || c.Name == "create_time" || c.Name == "creation_time" // of sp_server_diagnostics
}

// sourceOf derives the source from the instances' version strings.
func sourceOf(instances []Instance) Source {
	for _, i := range instances {
		if !strings.HasPrefix(i.Version, "Microsoft SQL Server") || strings.Contains(strings.ToLower(i.Version), "fake") {
			return SourceFake
		}
	}
	if len(instances) == 0 {
		return SourceFake
	}
	return SourceReal
}

// Save writes the transcript and returns the file's path: the given one, with "fake-" or "real-" prefixed to the
// file name unless already present.
func (t Transcript) Save(path string) (string, error) {
	t.Format, t.Source, t.Notice = format, sourceOf(t.Instances), ""
	if t.Source == SourceFake {
		t.Notice = fakeNotice
	}
	dir, name := filepath.Split(path)
	for _, source := range []Source{SourceFake, SourceReal} {
		name = strings.TrimPrefix(name, string(source)+"-")
	}
	path = filepath.Join(dir, string(t.Source)+"-"+name)
	data, err := t.encode()
	if err == nil {
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		return "", fmt.Errorf("write the transcript: %w", err)
	}
	return path, nil
}

// encode indents the header and puts each entry on one line, which keeps the file small and easy to search.
func (t Transcript) encode() ([]byte, error) {
	entries := t.Entries
	t.Entries = []Entry{}
	header, err := json.MarshalIndent(t, "", "  ")
	if err != nil {
		return nil, err
	}
	out := bytes.NewBuffer(bytes.TrimSuffix(header, []byte("]\n}")))
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	for n, e := range entries {
		if n > 0 {
			out.WriteByte(',')
		}
		out.WriteString("\n    ")
		if err := encoder.Encode(e); err != nil {
			return nil, err
		}
		out.Truncate(out.Len() - 1)
	}
	out.WriteString("\n  ]\n}\n")
	return out.Bytes(), nil
}

// Load reads and validates a transcript.
func Load(path string) (Transcript, error) {
	var t Transcript
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &t)
	}
	if err == nil {
		err = t.validate(filepath.Base(path))
	}
	if err != nil {
		return Transcript{}, fmt.Errorf("read the transcript %s: %w", path, err)
	}
	return t, nil
}

func (t Transcript) validate(name string) error {
	switch source := sourceOf(t.Instances); {
	case t.Format != format:
		return fmt.Errorf("its format is %d, and this release reads %d", t.Format, format)
	case t.Source != source:
		return fmt.Errorf("it claims the source %q, but by its instances' versions it is %q", t.Source, source)
	case !strings.HasPrefix(name, string(source)+"-"):
		return fmt.Errorf("its source is %q, so its name must begin with %s-", source, source)
	}
	for n, e := range t.Entries {
		for _, result := range e.Results {
			for _, row := range result.Rows {
				if len(row) != len(result.Columns) {
					return fmt.Errorf("entry %d has a row of %d values for %d columns", n+1, len(row), len(result.Columns))
				}
			}
		}
	}
	return nil
}
