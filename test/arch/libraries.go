package arch

import (
	"slices"
	"strings"
)

// HeavyLibraries holds the import paths of the cloud SDKs, the table libraries and the database drivers. The packages
// broker, moldautest and streams must not depend on any package below them.
var HeavyLibraries = []string{
	"github.com/minio/minio-go", "github.com/Azure", "github.com/AzureAD", "github.com/aws", "cloud.google.com",
	"github.com/apache", "github.com/parquet-go",
	"github.com/jackc", "github.com/go-sql-driver", "github.com/go-mysql-org", "go.mongodb.org",
}

// IsBelow reports whether a package is one of the directories, or is below one of them.
func IsBelow(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return dir == "" || name == dir || strings.HasPrefix(name, dir+"/")
	})
}
