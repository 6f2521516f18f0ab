// Package oldtext reads events that early releases stored only as text.
package oldtext

import "github.com/witnessd/witnessd/internal/protocol"

// ProcedureKind is [protocol.StoredProcedureKind].
func ProcedureKind(eventKind, text string) int { return protocol.StoredProcedureKind(eventKind, text) }
