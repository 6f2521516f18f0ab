package warning

// MirrorKeptAsynchronous explains why a pair stays exposed although its mirror replicates.
var MirrorKeptAsynchronous = agent.declare("mirror_kept_asynchronous", warning,
	"the pair stays exposed until the mirror's slow or hung disk has recovered")
