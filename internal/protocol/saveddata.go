package protocol

// This file identifies the warnings about data that a rejoin has saved. They are critical if acknowledged
// commits may have been lost. But that loss lies in the past and says nothing about the next failover, so they put no
// pair at risk and refuse no operation.

// IsSavedDataWarning reports whether code is that of such a warning. deploy/monitoring lists the same codes.
func IsSavedDataWarning(code string) bool {
	return code == "saved_data" || code == "diverged_data_kept"
}
