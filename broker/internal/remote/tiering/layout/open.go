package layout

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore"
)

// These are the values of remote.log.storage.manager.class.name that Moldau accepts.
const (
	filesClass = config.LocalTieredStorageClass
	aivenClass = config.AivenStorageClass
)

// Open returns the store that the settings describe, and the layout of its segments. It reads key files from fsys, but
// does not access the store. The cloud opener may be nil.
//
// The caller may keep its own objects below the key prefix "_moldau/". Neither plug-in looks at those.
func Open(settings config.StoreSettings, fsys vfs.FS, cloud objstore.Opener) (Layout, objstore.Store, error) {
	plugin := map[string]string{}
	for key, value := range settings.ManagerConfig {
		plugin[key] = strings.TrimSpace(value)
	}
	location, class, err := locate(settings.URL, settings.ManagerClass, plugin)
	if err != nil {
		return nil, nil, err
	}
	store, err := objstore.Open(location, fsys, cloud)
	if err != nil {
		return nil, nil, err
	}
	store = objstore.WithTimeout(store, settings.Timeout)
	if class == filesClass {
		return NewFiles(store), store, nil
	}
	l := &aiven{store: store, prefix: location.Prefix, chunkSize: defaultChunkSize}
	if err := l.configure(plugin, fsys); err != nil {
		return nil, nil, err
	}
	return l, store, nil
}

// locate returns the location of the store, and the class whose layout it has.
func locate(url, class string, plugin map[string]string) (location objstore.Location, _ string, err error) {
	if class != "" && class != filesClass && class != aivenClass {
		return location, "", fmt.Errorf("remote.log.storage.manager.class.name is %s, but Moldau cannot load Java "+
			"classes; it has the layouts of %s and %s built in, and moldau.store.url selects one of them",
			class, filesClass, aivenClass)
	}
	switch {
	case url != "":
		if location, err = objstore.ParseURL(url); err != nil {
			return location, "", fmt.Errorf("moldau.store.url: %w", err)
		}
	case class == aivenClass:
		location, err = objstore.FromAiven(plugin)
		return location, class, err
	case class == filesClass && plugin["dir"] != "":
		location = objstore.Location{Scheme: objstore.File, Dir: plugin["dir"]}
	case class == filesClass:
		return location, "", errors.New("rsm.config.dir is not set; set it to the directory of the tier")
	default:
		return location, "", errors.New("tiered storage is enabled, but no store is configured; " +
			"set moldau.store.url to s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX or a directory")
	}
	// A directory has Aiven's layout only if the plug-in's own settings say so.
	implied := aivenClass
	if location.Scheme == objstore.File && (class != aivenClass || plugin["storage.backend.class"] == "") {
		implied = filesClass
	}
	if cmp.Or(class, implied) != implied {
		return location, "", fmt.Errorf("moldau.store.url is %v, which does not have the layout of "+
			"remote.log.storage.manager.class.name=%s; remove one of the two settings", location, class)
	}
	if implied == filesClass {
		return location, implied, checkFilesSettings(location.Dir, plugin)
	}
	err = location.ApplyAiven(plugin)
	return location, implied, err
}

// checkFilesSettings returns an error if a setting asks for something that the layout of LocalTieredStorage lacks.
func checkFilesSettings(dir string, plugin map[string]string) error {
	for _, key := range sorts.SortedKeys(plugin) {
		value, hint := plugin[key], ""
		switch {
		case value == "":
		case key == "dir" && filepath.Clean(value) != filepath.Clean(dir):
			hint = "it differs from moldau.store.url; remove one of the two settings"
		case key == "delete.enable" && !strings.EqualFold(value, "true"):
			hint = "Moldau always deletes expired segments; remove the setting, and raise retention.ms instead"
		case key == "transferer.class":
			hint = "Moldau cannot load Java classes; remove the setting"
		case key == "key.prefix", strings.HasPrefix(key, "storage."),
			(key == "encryption.enabled" || key == "compression.enabled") && !strings.EqualFold(value, "false"):
			hint = "it needs Aiven's layout; remove the setting, or set remote.log.storage.manager.class.name=" +
				aivenClass + " and rsm.config.storage.backend.class"
		}
		if hint != "" {
			return fmt.Errorf("cannot apply rsm.config.%s to the directory %s: %s", key, dir, hint)
		}
	}
	return nil
}

// configure applies the plug-in's settings that concern the format of objects. Those of its caches are ignored.
func (l *aiven) configure(plugin map[string]string, fsys vfs.FS) (err error) {
	if format := plugin["segment.format"]; format != "" && !strings.EqualFold(format, "kafka") {
		return fmt.Errorf("rsm.config.segment.format is %q, but Moldau reads and writes only the format kafka", format)
	}
	if plugin["upload.rate.limit.bytes.per.second"] != "" {
		return errors.New("rsm.config.upload.rate.limit.bytes.per.second is not supported; " +
			"set remote.log.manager.copy.max.bytes.per.second instead")
	}
	var encrypt bool
	for key, flag := range map[string]*bool{
		"compression.enabled": &l.compress, "compression.heuristic.enabled": &l.unlessCompressed,
		"encryption.enabled": &encrypt,
	} {
		value := strings.ToLower(plugin[key])
		*flag = value == "true"
		if !*flag && value != "false" && value != "" {
			return fmt.Errorf("rsm.config.%s is %q; set it to true or false", key, plugin[key])
		}
	}
	if text := plugin["chunk.size"]; text != "" {
		size, err := strconv.ParseInt(text, 10, 32)
		isOutOfRange := (l.compress || encrypt) && (size < minChunkSize || size > maxChunkSize)
		if err != nil || size < 1 || isOutOfRange {
			return fmt.Errorf("rsm.config.chunk.size is %q; set it to a number of bytes from %d to %d, such as %d",
				text, minChunkSize, maxChunkSize, defaultChunkSize)
		}
		l.chunkSize = int32(size)
	}
	if encrypt {
		l.keys, err = loadKeyRing(plugin, fsys)
	}
	return err
}
