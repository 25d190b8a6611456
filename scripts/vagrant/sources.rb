# Packs the checkout for the machine that builds the release.
#   ruby scripts/vagrant/sources.rb ARCHIVE
#
# The archive is the same on every workstation. Git for Windows writes CRLF line endings, drops the executable bit, and turns a
# symbolic link into a file that contains the link's target. All three are undone here.
require "find"
require "rubygems/package"
require "zlib"

module Steersman
  ROOT = File.expand_path("../..", __dir__)

  module Sources
    ENTRIES = File.read(File.join(__dir__, "sources.txt")).split.freeze
    SKIPPED = /\A(__pycache__|\.venv|\.DS_Store|\._.*)\z/

    # `more` names further files or directories of the checkout.
    def self.pack(archive, root: ROOT, more: [])
      Zlib::GzipWriter.open(archive, Zlib::BEST_SPEED) do |gzip|
        gzip.mtime = 1 # a constant, so that scripts/build-box can cache by the contents
        Gem::Package::TarWriter.new(gzip) do |tar|
          files(root, ENTRIES | more).each do |name, path|
            content = read(path)
            mode = content.start_with?("#!") ? 0o755 : 0o644
            tar.add_file_simple(name, mode, content.bytesize) { |file| file.write(content) }
          end
        end
      end
    end

    # The path of each file, by its name in the archive. A link to a directory becomes a copy of that directory.
    def self.files(root, entries)
      find(*entries.map { |entry| File.join(root, entry) }).each_with_object({}) do |path, files|
        name = path.delete_prefix("#{root}/")
        target = link_target(path) || path
        (target == path ? [path] : find(target)).each do |file|
          files[name + file.delete_prefix(target)] = file if File.file?(file)
        end
      end
    end

    def self.find(*paths)
      Find.find(*paths).select do |path|
        Find.prune if File.basename(path).match?(SKIPPED)
        true
      end
    end

    def self.link_target(path)
      return File.expand_path(File.readlink(path), File.dirname(path)) if File.symlink?(path) && File.exist?(path)
      return unless File.file?(path) && File.size(path) < 256

      content = File.binread(path)
      return unless content.match?(%r{\A[\w.-]+(/[\w.-]+)+\z})

      target = File.expand_path(content.encode("UTF-8"), File.dirname(path))
      target if File.exist?(target)
    end

    def self.read(path)
      content = File.binread(path)
      content.include?("\0") ? content : content.gsub("\r\n", "\n")
    end
  end
end

Steersman::Sources.pack(ARGV.fetch(0)) if $PROGRAM_NAME == __FILE__
