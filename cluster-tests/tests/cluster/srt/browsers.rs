//! A broadcast encoder sends AC-3 as its first audio track, and AAC as its second.

mod needs_system {
    use selvage_cluster_tests::lab::browser::browse;
    use selvage_cluster_tests::lab::peer::encoder;
    use selvage_cluster_tests::lab::playlists::variants;
    use selvage_cluster_tests::lab::{Cluster, PLAYER};

    use crate::srt::{FFMPEG, url};

    #[weight(graphical)]
    #[test]
    fn chromium_plays_the_aac_track_and_other_players_keep_the_ac_3_track() {
        let site = Cluster::plan(1, 1).start();
        let sources = "-re -f lavfi -i testsrc=s=160x90:r=25 -re -f lavfi -i sine=r=48000 -map 0 -map 1 -map 1";
        let codecs = "-c:v libx264 -preset ultrafast -g 25 -pix_fmt yuv420p -c:a:0 ac3 -c:a:1 aac";
        let (edge, output) = (site.public(0), url(site.srt(0), "", "live/a"));
        let _encoder = encoder(FFMPEG, &format!("{sources} {codecs} -f mpegts {output}"));

        let (playlist, _) = variants(edge, "live/a", 2);
        let expected: [&[&str]; 5] = [
            &["GROUP-ID=\"audio\"", "Audio 2", "DEFAULT=YES", "@a1/"],
            &["GROUP-ID=\"all\"", "Audio 2", "DEFAULT=YES", "@a1/"],
            &["GROUP-ID=\"all\"", "Audio 1", "DEFAULT=NO", "@a0/"],
            &[",mp4a.40.2\"", "AUDIO=\"audio\""],
            &[",mp4a.40.2,ac-3\"", "AUDIO=\"all\""],
        ];
        let lines: Vec<_> = playlist.lines().filter(|it| it.contains("AUDIO")).collect();
        assert_eq!(lines.len(), expected.len(), "{playlist}");
        for (line, parts) in lines.iter().zip(expected) {
            assert!(parts.iter().all(|it| line.contains(it)), "{playlist}");
        }

        let script = format!(
            r##"const page = await browser.newPage();
            // Without a fragment, the page begins with FLV.
            for (const fragment of ["#hls", ""]) {{
              await page.goto("about:blank");
              await page.goto(`http://{edge}/live/a${{fragment}}`);
              await page.waitForFunction(() => {{
                const video = document.querySelector("video");
                return video?.webkitDecodedFrameCount > 25 && video.webkitAudioDecodedByteCount > 5000;
              }});
              console.log(`plays ${{fragment}}`);
            }}"##
        );
        browse(&script).wait(PLAYER).well("the page");
    }
}
