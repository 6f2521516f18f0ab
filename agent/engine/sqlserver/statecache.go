package sqlserver

import (
	"errors"
	"reflect"
	"sync"
)

// Stored is an engine's persistent state. Clone must return a deep copy.
type Stored[S any] interface{ Clone() S }

// Memory caches an engine's state file. It is safe for concurrent use.
type Memory[S Stored[S]] struct {
	path string

	writing sync.Mutex // held during a write; taken before mu
	mu      sync.Mutex // never held while blocking, because a fence needs it
	current S
	written S // what is on disk; guarded by writing
}

// OpenMemory loads the state file. A missing file gives the zero state.
func OpenMemory[S Stored[S]](path string) (*Memory[S], error) {
	if path == "" {
		return nil, errors.New("the engine has no state file configured")
	}
	m := &Memory[S]{path: path}
	_, err := LoadState(path, &m.current)
	m.written = m.current.Clone()
	return m, err
}

// Read returns a copy of the state.
func (m *Memory[S]) Read() S {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current.Clone()
}

// Set updates the state without saving it.
func (m *Memory[S]) Set(change func(*S)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.current)
}

// Change updates the state and saves it durably.
func (m *Memory[S]) Change(change func(*S)) error {
	m.Set(change)
	return m.Save()
}

// Save writes the state if it has changed.
func (m *Memory[S]) Save() error {
	m.writing.Lock()
	defer m.writing.Unlock()
	latest := m.Read()
	if reflect.DeepEqual(latest, m.written) {
		return nil
	}
	if err := SaveState(m.path, latest); err != nil {
		return err
	}
	m.written = latest
	return nil
}

// SaveBeside saves in the background. On failure it logs otherwise as the consequence.
func (m *Memory[S]) SaveBeside(i *Instance, otherwise string) {
	i.Spawn(func() {
		if err := m.Save(); err != nil {
			i.Log.Error("cannot save the engine's state file", "error", err, "so", otherwise)
		}
	})
}

// Forget removes the file.
func (m *Memory[S]) Forget() error {
	m.writing.Lock()
	defer m.writing.Unlock()
	if err := ForgetState(m.path); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var nothing S
	m.current = nothing
	m.written = nothing
	return nil
}
