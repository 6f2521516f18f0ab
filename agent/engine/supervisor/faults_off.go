//go:build !faultinject

package supervisor

// withFaults does nothing in a release: see faults.go.
func withFaults[T any](_ Path, s Step[T]) Step[T] { return s }
