package lease

import "testing"

func TestFailureNamesItsOperationOnce(t *testing.T) {
	for err, want := range map[string]string{
		"follow db2: connection refused": "cannot replicate from db2: connection refused",
		"connection refused":             "follow: connection refused",
	} {
		if got := (EngineDone{Op: OpFollow, Err: err}).failureText(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDescribeFailure(t *testing.T) {
	for err, want := range map[string]string{
		"promote: timeout":                                         "cannot promote: timeout",
		"release commits: disk full":                               "cannot turn synchronous replication off: disk full",
		"hold commits: disk full":                                  "cannot turn synchronous replication on: disk full",
		"promote: step start_server: start the server: no library": "cannot start the database: no library",
	} {
		if got := DescribeFailure(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
