package quorum

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
)

const (
	// stateVersion must rise when a field of the state changes its meaning. Another version costs the connection.
	stateVersion = 1
	// slotBytes is far more than the largest state. Unused parts take no memory.
	slotBytes = 1 << 20
)

// stateFile keeps the state in a file in memory. A save writes the slot that is not in use, and then its number into
// the file's first byte, so a kill leaves the old state or the new one.
type stateFile struct {
	*os.File
	slot  byte   // 1 or 2; 0: nothing is saved
	saved []byte // by this process
}

type versionedState struct {
	Version int
	State   state
}

func (f *stateFile) save(st state) error {
	text, err := json.Marshal(versionedState{stateVersion, st})
	if err != nil || bytes.Equal(text, f.saved) {
		return err
	}
	slot := f.slot%2 + 1
	if _, err := f.WriteAt(text, int64(slot)*slotBytes); err != nil {
		return fmt.Errorf("save the vote: %w", err)
	}
	if _, err := f.WriteAt([]byte{slot}, 0); err != nil {
		return fmt.Errorf("save the vote: %w", err)
	}
	f.slot = slot
	f.saved = text
	return nil
}

func (f *stateFile) load() (state, error) {
	var first [1]byte
	if _, err := f.ReadAt(first[:], 0); err != nil {
		return state{}, fmt.Errorf("read the saved vote: %w", err)
	}
	f.slot = first[0]
	return decodeState(io.NewSectionReader(f, int64(f.slot)*slotBytes, slotBytes))
}

// decodeState ignores what follows the state. It rejects unknown fields, on which a later release may rely.
func decodeState(r io.Reader) (state, error) {
	var saved versionedState
	decoder := json.NewDecoder(r)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&saved); err != nil {
		return state{}, fmt.Errorf("read the saved vote: %w", err)
	}
	if saved.Version != stateVersion {
		return state{}, fmt.Errorf("the saved vote has version %d, not %d", saved.Version, stateVersion)
	}
	return saved.State, nil
}
