package lease

import "testing"

func TestFailureNamesItsOperationOnce(t *testing.T) {
	for err, want := range map[string]string{
		"follow db2: connection refused": "cannot follow db2: connection refused",
		"connection refused":             "follow: connection refused",
	} {
		if got := (EngineDone{Op: OpFollow, Err: err}).failureText(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
