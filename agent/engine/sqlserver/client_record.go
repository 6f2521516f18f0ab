package sqlserver

import (
	"database/sql"
	"errors"
	"fmt"
	"time"

	mssql "github.com/microsoft/go-mssqldb"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// recording collects one statement's response for a transcript. A nil recording collects nothing.
type recording struct {
	recorder *transcript.Recorder
	entry    transcript.Entry
	begun    time.Time
}

func (c *Client) beginRecording(r request) *recording {
	cfg := &c.connector.cfg
	if cfg.Recorder == nil {
		return nil
	}
	entry := transcript.Entry{Instance: c.address, Login: cfg.User, Text: r.String()}
	for _, param := range r.params {
		entry.Params = append(entry.Params, fmt.Sprint(param))
	}
	return &recording{recorder: cfg.Recorder, entry: entry, begun: clock.Now()}
}

// addResult begins a result set.
func (r *recording) addResult(rows *sql.Rows) error {
	if r == nil {
		return nil
	}
	columns, err := rows.ColumnTypes()
	if err != nil || len(columns) == 0 {
		return err
	}
	var result transcript.Result
	for _, c := range columns {
		result.Columns = append(result.Columns, transcript.Column{Name: c.Name(), Type: c.DatabaseTypeName()})
	}
	r.entry.Results = append(r.entry.Results, result)
	return nil
}

func (r *recording) addRow(rows *sql.Rows) error {
	if r == nil {
		return nil
	}
	_, values, err := scanRow(rows)
	if err != nil {
		return err
	}
	row := make([]*string, len(values))
	for n, value := range values {
		switch v := value.(type) {
		case nil:
		case []byte:
			row[n] = new(fmt.Sprintf("0x%X", v))
		case time.Time:
			row[n] = new(v.Format("2006-01-02T15:04:05.000"))
		default:
			row[n] = new(fmt.Sprint(v))
		}
	}
	result := &r.entry.Results[len(r.entry.Results)-1]
	result.Rows = append(result.Rows, row)
	return nil
}

func (r *recording) finishEntry(err error, sent bool) {
	if r == nil {
		return
	}
	if err != nil {
		r.entry.Error = &transcript.Error{Message: err.Error(), Unsent: !sent}
	}
	if server, ok := errors.AsType[mssql.Error](err); ok {
		r.entry.Error.Numbers = errorNumbers(server)
	}
	r.recorder.Record(r.entry, r.begun)
}

// errorNumbers returns the numbers of all errors in a response, in order.
func errorNumbers(server mssql.Error) []int32 {
	if len(server.All) == 0 {
		return []int32{server.Number}
	}
	numbers := make([]int32, len(server.All))
	for n, one := range server.All {
		numbers[n] = one.Number
	}
	return numbers
}
