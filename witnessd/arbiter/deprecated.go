package arbiter

// Slower returns by how many percent the agents of so many hosts should slow their heartbeats down. It serves only
// agents that do not read [Answer.ReportInterval].
func Slower(hosts int) int { return min(max(0, hosts-1000)/10, 1000) }
