package pgwal

import (
	"encoding/binary"
	"fmt"
	"os"
)

// ReadSystemID returns a data directory's system identifier, which is the first field of pg_control in every version.
func ReadSystemID(dataDir string) (id uint64, err error) {
	control, err := os.ReadFile(dataDir + "/global/pg_control")
	if err == nil {
		_, err = binary.Decode(control, binary.NativeEndian, &id)
	}
	if err != nil {
		return 0, fmt.Errorf("read the system identifier of %s: %w", dataDir, err)
	}
	return id, nil
}
