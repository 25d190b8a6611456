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
          files(root, ENTRIES | more).each do |path|
            content = read(path)
            mode = content.start_with?("#!") ? 0o755 : 0o644
            tar.add_file_simple(path.delete_prefix("#{root}/"), mode, content.bytesize) { |file| file.write(content) }
          end
        end
      end
    end

    def self.files(root, entries)
      Find.find(*entries.map { |entry| File.join(root, entry) }).select do |path|
        Find.prune if File.basename(path).match?(SKIPPED)
        File.file?(path)
      end
    end

    def self.read(path)
      content = File.binread(path)
      if content.match?(%r{\A\.\./[\w./-]+\z})
        target = File.expand_path(content.encode("UTF-8"), File.dirname(path))
        return read(target) if File.file?(target)
      end
      content.include?("\0") ? content : content.gsub("\r\n", "\n")
    end
  end
end

Steersman::Sources.pack(ARGV.fetch(0)) if $PROGRAM_NAME == __FILE__
