package playground

// macOS cannot adopt orphans. The only grandchild there is the built-in database, which exits with its agent.

func adoptOrphans() error       { return nil }
func listDescendants(int) []int { return nil }
