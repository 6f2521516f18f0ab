package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// printResponse prints text in table format, and otherwise the API message as one JSON or YAML document.
func (r *runner) printResponse(m proto.Message, text func(view.View) string) error {
	switch r.settings.Output {
	case outputJSON, outputYAML:
		raw, err := encodeJSON(m)
		if err != nil {
			return err
		}
		return r.printDocument(raw)
	default:
		return r.write(text(r.newView()))
	}
}

// printDocument prints a JSON document as indented JSON or as YAML.
func (r *runner) printDocument(raw []byte) error {
	if r.settings.Output == outputYAML {
		text, err := configfile.ConvertJSON(raw)
		if err != nil {
			return fmt.Errorf("write YAML: %w", err)
		}
		return r.write(text)
	}
	var b bytes.Buffer
	if err := json.Indent(&b, raw, "", "  "); err != nil {
		return err
	}
	return r.write(b.String() + "\n")
}

// printStreamItem prints one message of a stream: text, a line of JSON, or a YAML document.
func (r *runner) printStreamItem(m proto.Message, text func(view.View) string) error {
	if r.settings.Output == outputTable {
		return r.write(text(r.newView()))
	}
	raw, err := encodeJSON(m)
	if err != nil {
		return err
	}
	if r.settings.Output == outputYAML {
		if err := r.write("---\n"); err != nil {
			return err
		}
		return r.printDocument(raw)
	}
	return r.write(string(raw) + "\n")
}

// encodeJSON returns a message as one line of proto3 JSON, with the schema's field names, default values included,
// and 64-bit numbers as strings.
func encodeJSON(m proto.Message) ([]byte, error) {
	raw, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("write JSON: %w", err)
	}
	var b bytes.Buffer // protojson varies its spaces on purpose
	err = json.Compact(&b, raw)
	if _, ok := m.(*witnessv1.ListPredictionsResponse); ok { // without clusters, the output is as in earlier releases
		return bytes.Replace(b.Bytes(), []byte(`,"clusters":[]`), nil, 1), err
	}
	return b.Bytes(), err
}

// write prints to stdout, after clearing the progress line.
func (r *runner) write(text string) error {
	return r.progress.withLineCleared(func() error {
		_, err := io.WriteString(r.out, text)
		return err
	})
}

// printInfo prints text that is not part of the result: to stdout in table format, and otherwise to stderr.
func (r *runner) printInfo(format string, args ...any) error {
	to := r.out
	if r.settings.Output != outputTable {
		to = r.err
	}
	return r.progress.withLineCleared(func() error {
		_, err := fmt.Fprintf(to, format, args...)
		return err
	})
}

// printValue prints text in table format, and otherwise value as one JSON or YAML document.
func (r *runner) printValue(value any, text func(view.View) string) error {
	if r.settings.Output == outputTable {
		return r.write(text(r.newView()))
	}
	raw, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("write JSON: %w", err)
	}
	return r.printDocument(raw)
}
