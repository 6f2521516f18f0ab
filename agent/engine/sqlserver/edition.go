package sqlserver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/agent/warning"
)

// primaryCheckTimeout bounds the query at the primary, so that an unreachable host does not make a whole round
// stale.
const primaryCheckTimeout = 2 * time.Second

// InstanceWarnings checks what the mirroring and availability engines need of the instance itself: a process that
// the agent could kill, and a suitable edition and version. On a connected mirror, primary is the address of the
// instance to compare with; otherwise it is "". Call it in a round of readiness checks.
func (i *Instance) InstanceWarnings(ctx context.Context, primary string) []engine.Warning {
	var list []engine.Warning
	if err := service.CheckControl(ctx, i.Process); err != nil {
		list = append(list, warning.FenceUnavailable.With(
			"the agent could not kill SQL Server when its lease ends: "+err.Error(), ""))
	}
	own, err := i.Client.Server(ctx)
	if err != nil {
		return append(list, editionUnknown("this instance", err))
	}
	i.version.Store(own.ProductVersion)
	list = append(list, EditionWarnings(own)...)
	if primary == "" {
		return list
	}
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, primaryCheckTimeout))
	defer cancel()
	client := NewClient(i.Config, primary)
	other, err := client.Server(ctx)
	if err = errors.Join(err, client.Close()); err != nil {
		return append(list, editionUnknown("the primary at "+primary, err))
	}
	return append(list, CompareEditions(other, own)...)
}

// ServerVersion returns the product version that the last readiness check read, or "".
func (i *Instance) ServerVersion() string {
	version, _ := i.version.Load().(string)
	return version
}

func editionUnknown(of string, err error) engine.Warning {
	w := warning.EditionUnknown.With(
		fmt.Sprintf("the edition and version of %s could not be read: %v", of, err), "")
	if errors.Is(err, ErrNotReported) {
		// This state lasts briefly after either agent or instance starts.
		w = warning.EditionUnknown.If(true).With(of+" has not been checked: its agent has not reported its certificate",
			"if this lasts, check that agent's login to its instance, and its version")
	}
	return w
}

// EditionWarnings reports an edition that cannot be a partner or a replica with data, or will stop being one.
func EditionWarnings(s Server) []engine.Warning {
	const remedy = "change it to Standard or Enterprise edition"
	switch {
	case s.EngineEdition == tsql.EditionExpress || strings.HasPrefix(s.Edition, "Web"):
		return []engine.Warning{warning.EditionUnsupported.With(
			s.Edition+" cannot be a mirroring partner, or a replica that holds data", remedy)}
	case strings.Contains(s.Edition, "Evaluation"):
		return []engine.Warning{warning.EditionEvaluation.With(
			s.Edition+" does not start again once it is 180 days old, as it must after a fence", remedy)}
	}
	return nil
}

// CompareEditions reports differences in edition and major version. A mirror with a lower edition or version may
// be unable to open the databases; a higher one, as during a rolling upgrade, may be unable to fail back.
func CompareEditions(primary, mirror Server) []engine.Warning {
	var list []engine.Warning
	differ := func(kind *warning.Kind, lesser bool, ofPrimary, ofMirror, remedy string) {
		outcome := "after a failover the databases may be unable to move back"
		if lesser {
			outcome = "the mirror may be unable to open the databases"
		}
		text := fmt.Sprintf("the primary runs %s and the mirror %s: %s", ofPrimary, ofMirror, outcome)
		list = append(list, kind.If(lesser).With(text, remedy))
	}
	if primary.EngineEdition != mirror.EngineEdition {
		lesser := primary.EngineEdition == tsql.EditionEnterprise || mirror.EngineEdition == tsql.EditionExpress
		differ(warning.EditionDiffers, lesser,
			primary.Edition, mirror.Edition, "run the same edition on both hosts")
	}
	if p, m := tsql.Major(primary.ProductVersion), tsql.Major(mirror.ProductVersion); p != m {
		differ(warning.VersionDiffers, m < p, "version "+primary.ProductVersion, mirror.ProductVersion,
			"upgrade the older instance")
	}
	return list
}
