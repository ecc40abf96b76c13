# Keeps appending to a file: appender.pl FILE
# The synced part always ends with "s", and an unsynced "u" follows it.
my ($path) = @ARGV;
my $sys_fsync = 74;
$| = 1;

open(my $file, '+>>', $path) or die $!;
seek($file, 0, 0);
print "$path ends with [", substr(<$file>, -1), "]\n";
while (1) {
    syswrite($file, 's') or die $!;
    syscall($sys_fsync, fileno $file) == 0 or die $!;
    syswrite($file, 'u') or die $!;
    sleep 1;
}
